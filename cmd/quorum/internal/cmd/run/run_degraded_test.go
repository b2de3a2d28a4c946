//go:build linux

package run

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestUnattendedJobWarnsOnlyAboutALastingOutage(t *testing.T) {
	for name, c := range map[string]struct {
		outage, job time.Duration
		cause       error
		warned      bool
	}{
		"restart":         {5 * time.Second, time.Minute, nil, false},
		"long outage":     {time.Minute, time.Hour, nil, true},
		"job exits first": {5 * time.Second, time.Second, nil, false},
		"needs repair":    {5 * time.Second, time.Second, quorum.ErrUnsupported, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				down := storetest.Spoil(memstore.New("a"), storetest.Always(storetest.Fail(c.cause)))
				defer down.Close()
				store, err := quorum.Combine(quorum.Consensus(), down, memstore.New("b"), memstore.New("c"))
				if err != nil {
					t.Fatal(err)
				}
				locker, err := quorum.New(store)
				if err != nil {
					t.Fatal(err)
				}
				defer locker.Close(t.Context())
				defer time.AfterFunc(c.outage, func() { down.Set() }).Stop()
				running, cancel := context.WithTimeout(t.Context(), c.job)
				defer cancel()
				stderr := &strings.Builder{}
				s := &session.Session{Locker: locker, Reporter: session.NewReporter(stderr)}
				reportLastingDegradation(running, s, s.StoreStatuses(t.Context()))
				if strings.Contains(stderr.String(), "degraded") != c.warned {
					t.Errorf("stderr = %q, want a warning: %v", stderr, c.warned)
				}
			})
		})
	}
}
