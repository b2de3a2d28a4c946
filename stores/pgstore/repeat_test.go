package pgstore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
)

func TestOnlyPollsAreRepeated(t *testing.T) {
	for name, o := range map[string]*operation{
		"poll":                {quorum.VerbAcquire, quorum.Request{Wait: quorum.WaitQueue}},
		"attempt of a waiter": {quorum.VerbAcquire, quorum.Request{Wait: quorum.WaitTake}},
		"single attempt":      {verb: quorum.VerbAcquire},
		"release":             {quorum.VerbRelease, quorum.Request{Wait: quorum.WaitQueue}},
	} {
		if got := new(duplicates).allow(o); got != (name == "poll") {
			t.Errorf("%s: repeated = %v", name, got)
		}
	}
}

func TestRepeatedRequestMayStillArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d duplicates
		o := &operation{quorum.VerbAcquire, quorum.Request{Wait: quorum.WaitQueue, MaxTTL: time.Minute}}
		check := func(when string, mayArrive bool) {
			a, err := d.qualify(o, reply{clean: true}, quorum.Undelivered(context.DeadlineExceeded))
			unknown := quorum.OutcomeOf(err) == quorum.OutcomeUnknown
			if d.has(o) != mayArrive || a.clean == mayArrive || unknown != mayArrive || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: tombstone = %v, clean = %v, error = %v", when, d.has(o), a.clean, err)
			}
		}
		check("before a repeat", false)
		for range 2 {
			d.allow(o)
			time.Sleep(50 * time.Second)
			check("after a repeat", true)
		}
		time.Sleep(time.Minute)
		check("after MaxTTL", false)
	})
}
