package waiters_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/waiters"
)

const many = 100

// enqueue adds many waiters, the first of which has been rejected.
func enqueue(r *waiters.Registry, shared bool) (all []*waiter) {
	for i := range many {
		w := &waiter{name: strconv.Itoa(i), shared: shared}
		all = append(all, w)
		r.Enqueue(w)
		if i == 0 {
			r.RecordFailure(w, core.FailureHeld, waiters.Holder{})
			r.Listen(w, false)
			synctest.Wait()
		}
	}
	return all
}

// When many readers enter together, each successful one must not admit all the others again.
func TestReadersAreAdmittedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := waiters.New(nil)
		all, admissions := enqueue(r, true), 0
		for _, w := range all {
			r.Dequeue(w, true)
		}
		for _, w := range all {
			admissions += w.admissions
		}
		if admissions != many-1 {
			t.Errorf("%d readers behind the first were admitted %d times", many-1, admissions)
		}
	})
}

// The cost of a notification must not grow with the number of waiters, and a release must not wake
// every other holder each time.
func TestNotificationsReachOnlyActiveWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tell func(waiters.Event)
		r := waiters.New([]waiters.Watcher{{Watch: func(ctx context.Context, _ string, to func(waiters.Event)) error {
			tell = to
			<-ctx.Done()
			return nil
		}}})
		defer r.Close(t.Context(), time.Minute)
		all := enqueue(r, false)
		changed := waiters.Event{Wake: core.Wake{Kind: core.WakeChanged}}
		tell(changed)
		synctest.Wait()
		for i, w := range all {
			if want := i == 0; (w.changes == 1) != want {
				t.Errorf("waiter %d was notified %d times of a release", i, w.changes)
			}
		}

		slow := make(chan struct{})
		all[0].onNotify = func() { <-slow }
		for range many {
			tell(changed)
			synctest.Wait()
		}
		close(slow)
		synctest.Wait()
		if n := all[0].changes - 1; n != 2 {
			t.Errorf("%d changes during a notification led to %d, want that one and another", many, n)
		}
	})
}
