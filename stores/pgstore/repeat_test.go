package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
)

func TestOnlyRequestsOfWaitersAreRepeated(t *testing.T) {
	for name, test := range map[string]struct {
		verb            quorum.Verb
		wait            quorum.WaitKind
		abandoned, want bool
	}{
		"single attempt":      {verb: quorum.VerbAcquire},
		"waiter":              {verb: quorum.VerbAcquire, wait: quorum.WaitTake, want: true},
		"release of a holder": {verb: quorum.VerbRelease},
		"withdrawal":          {verb: quorum.VerbRelease, abandoned: true, want: true},
	} {
		origin := batch.Origin{Caller: new(batch.Caller), Abandoned: new(atomic.Bool)}
		origin.Abandoned.Store(test.abandoned)
		o := &operation{test.verb, quorum.Request{Wait: test.wait}}
		if got := new(duplicates).allow(batch.WithOrigin(t.Context(), origin), o); got != test.want {
			t.Errorf("%s: repeated = %v", name, got)
		}
	}
}

func TestRepeatedRequestMayStillArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d duplicates
		o := &operation{quorum.VerbAcquire, quorum.Request{Wait: quorum.WaitTake, MaxTTL: time.Minute}}
		check := func(when string, mayArrive bool) {
			a, err := d.qualify(o, reply{clean: true}, quorum.Undelivered(context.DeadlineExceeded))
			unknown := quorum.OutcomeOf(err) == quorum.OutcomeUnknown
			if d.has(o) != mayArrive || a.clean == mayArrive || unknown != mayArrive || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: tombstone = %v, clean = %v, error = %v", when, d.has(o), a.clean, err)
			}
		}
		check("before a repeat", false)
		for range 2 {
			d.allow(t.Context(), o)
			time.Sleep(50 * time.Second)
			check("after a repeat", true)
		}
		time.Sleep(time.Minute)
		check("after MaxTTL", false)
	})
}
