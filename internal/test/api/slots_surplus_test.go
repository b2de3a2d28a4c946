package api_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/storetest"
)

// droppingStore is like an SQL store. While its server hangs, it rejects the acquisitions that are
// abandoned before they get a connection.
type droppingStore struct {
	*storetest.Spoiled
	hung    atomic.Bool
	dropped atomic.Int32
}

func (s *droppingStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if s.hung.Load() {
		time.Sleep(batch.Stalled(r.Limit))
		if batch.OriginOf(ctx).IsAbandoned() {
			s.dropped.Add(1)
			return quorum.Grant{}, errors.Join(&quorum.RefusedError{Outcome: quorum.OutcomeContended}, batch.ErrSurplus)
		}
	}
	return s.Spoiled.Acquire(ctx, r)
}

func TestDroppedAcquisitionDoesNotMakeAHungStoreLookHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 8
		servers := remoteServers(3)
		holder, _ := storetest.NewProcess(t, servers)
		third := &droppingStore{Spoiled: storetest.Spoil(servers[2])}
		locks, links := storetest.NewProcess(t, []quorum.Store{servers[0], servers[1], third})
		for _, link := range links {
			link.Set(storetest.Always(storetest.Latency(time.Millisecond)))
		}
		slowCalls := func() (slow int) {
			for i := range 100 {
				began := time.Now()
				_ = must(t, locks, fmt.Sprint("other", i)).Release(t.Context())
				if time.Since(began) > 15*time.Millisecond {
					slow++
				}
				time.Sleep(10 * time.Millisecond)
			}
			return slow
		}
		slowCalls()
		third.hung.Store(true)
		third.Set(storetest.Always(storetest.Hang()))
		defer third.Set()
		slowCalls() // lets the client notice the hang
		take := func(l *quorum.Locker) *quorum.Slot {
			slots, _ := l.Slots("k", n)
			slot, err := slots.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return slot
		}
		for range n - 1 {
			take(holder)
		}
		for range 8 {
			last := take(holder)
			time.AfterFunc(100*time.Millisecond, func() { _ = last.Release(t.Context()) })
			slot := take(locks)
			if slow := slowCalls(); slow > 0 {
				t.Errorf("%d calls for other keys waited for the hung store", slow)
			}
			_ = slot.Release(t.Context())
		}
		if third.dropped.Load() == 0 {
			t.Error("no acquisition was dropped")
		}
	})
}
