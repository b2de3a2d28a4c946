package waiters_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/engine/waiters"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// waiter records its admission and counts notifications.
type waiter struct {
	name              string
	shared, impatient bool
	ttl               time.Duration
	admitted          bool
	admissions        int
	changes           int
	visits            int // calls of the methods with which the queue examines it
	outagesEnded      int
	onNotify          func()
}

func (w *waiter) Key() string            { return "k" }
func (w *waiter) Digest() string         { return w.name }
func (w *waiter) Shared() bool           { w.visits++; return w.shared }
func (w *waiter) FailOnOutage() bool     { w.visits++; return w.impatient }
func (w *waiter) Timing() waiters.Timing { return waiters.Timing{TTL: w.ttl} }
func (w *waiter) Admit(time.Duration)    { w.admitted = true; w.admissions++ }
func (w *waiter) EndOutage()             { w.outagesEnded++ }
func (w *waiter) Notify(_ int, k core.Wake) {
	if k.Kind == core.WakeChanged {
		w.changes++
	}
	if w.onNotify != nil {
		w.onNotify()
	}
}

// A script is a sequence of steps: NAME+ joins the queue, NAME- leaves without the lock, NAME!
// leaves with it, NAME? is rejected because the lock is held, and NAME~ fails in an outage. The
// prefix r marks readers, i marks FailOnOutage waiters, and s marks a different pace. want lists
// the waiters that are admitted after the last step.
func TestQueueAdmissionOrder(t *testing.T) {
	for _, row := range []struct{ script, want string }{
		{"a+", "a"},
		{"a+ b+ c+", "a"},
		{"a+ b+ c+ a-", "b"},
		{"a+ b+ c+ b-", "a"},
		{"a+ b+ a!", "b"},
		{"ra+ rb+ rc+", "ra rb rc"},      // readers proceed concurrently
		{"ra+ ra? rb+", "ra"},            // until one is rejected
		{"ra+ ra? rb+ rc+ ra!", "rb rc"}, // and again when one has won
		{"a+ a? rb+ rc+ d+ re+ a-", "rb"},
		{"ra+ ra? rb+ c+ rd+ ra!", "rb"}, // no reader overtakes a writer
		{"ra+ ra? rb+ c+ rd+ re+ ra! c- rb!", "rd re"},
		{"ra+ ra? rb+ rc+ rd+ ra! rd? rb!", "rc rd"}, // a rejected reader follows the next one that wins
		{"a+ b+ c+ c- d+ a- b-", "d"},
		{"a+ a~ ib+", "a ib"}, // it makes its own attempt in order to fail immediately
		{"a+ a? ib+", "a"},
		{"a+ sb+ c+ sd+", "a sb"}, // each pace has a queue
		{"a+ sb+ c+ sd+ a- sb!", "c sd"},
	} {
		r, all, asking := waiters.New(nil), map[string]*waiter{}, map[string]bool{}
		var order []string
		for _, step := range strings.Fields(row.script) {
			name, do := step[:len(step)-1], step[len(step)-1]
			w := all[name]
			if w == nil {
				w = &waiter{name: name, shared: name[0] == 'r', impatient: name[0] == 'i', ttl: time.Duration(strings.Count(name, "s"))}
				all[name] = w
				order = append(order, name)
			}
			switch do {
			case '+':
				asking[name] = r.Enqueue(w)
			case '-', '!':
				r.Dequeue(w, do == '!')
				delete(asking, name)
				w.admitted = false
			case '?':
				w.admitted = false
				r.RecordFailure(w, core.FailureHeld, waiters.Holder{})
			case '~':
				r.RecordFailure(w, core.FailureNoQuorum, waiters.Holder{})
			}
		}
		var got []string
		for _, name := range order {
			if asking[name] || all[name].admitted {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != row.want {
			t.Errorf("%s: %v may query the stores, want %s", row.script, got, row.want)
		}
	}
}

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

// A queue that is searched or shifted also makes this test take minutes.
func TestCostPerWaiterDoesNotGrowWithTheQueue(t *testing.T) {
	const crowd, mostVisits = 100_000, 20
	for _, row := range []struct {
		name         string
		like         waiter
		failure      core.Failure // of each waiter before it leaves
		won, reverse bool
	}{
		{name: "canceled from the front"},
		{name: "canceled from the back", reverse: true},
		{name: "canceled readers", like: waiter{shared: true}},
		{name: "handover", won: true},
		{name: "readers enter", like: waiter{shared: true}, won: true},
		{name: "readers enter after timeouts", like: waiter{shared: true}, failure: core.FailureNoQuorum, won: true, reverse: true},
		{name: "outage", like: waiter{impatient: true}, failure: core.FailureNoQuorum},
	} {
		r, all := waiters.New(nil), make([]*waiter, crowd)
		for i := range all {
			all[i] = new(row.like)
			if r.Enqueue(all[i]); i == 0 {
				r.RecordFailure(all[i], core.FailureHeld, waiters.Holder{})
			}
		}
		if row.reverse {
			slices.Reverse(all)
		}
		for i, w := range all {
			if row.failure != core.FailureNone {
				_, impatient := r.RecordFailure(w, row.failure, waiters.Holder{})
				for _, o := range impatient {
					o.Admit(0)
				}
			}
			r.Dequeue(w, row.won)
			if last := all[crowd-1]; last.visits+last.admissions > mostVisits {
				t.Fatalf("%s: after %d departures, another waiter was visited more than %d times", row.name, i+1, mostVisits)
			}
		}
		if r.Awaited("k") {
			t.Errorf("%s: the key still has a waiter", row.name)
		}
	}
}

func TestWinnerEndsTheOutageOnlyForWaitersThatRecordedIt(t *testing.T) {
	r := waiters.New(nil)
	var first, second, failed, recovered, left waiter
	for _, w := range []*waiter{&first, &second, &failed, &recovered, &left} {
		r.Enqueue(w)
	}
	for _, w := range []*waiter{&failed, &recovered, &left} {
		r.RecordFailure(w, core.FailureNoQuorum, waiters.Holder{})
	}
	r.RecordFailure(&recovered, core.FailureHeld, waiters.Holder{})
	r.Dequeue(&left, false)
	r.Dequeue(&first, true)
	r.Dequeue(&second, true)
	if others := second.outagesEnded + recovered.outagesEnded + left.outagesEnded; failed.outagesEnded != 1 || others != 0 {
		t.Errorf("the waiter in the outage was notified %d times and the others %d times, want 1 and 0", failed.outagesEnded, others)
	}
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

// slowWaiter waits for another key, and keeps the registry locked for a while in each call.
type slowWaiter struct{ waiter }

func (*slowWaiter) Key() string {
	time.Sleep(2 * time.Millisecond)
	return "other"
}

// A sync.Mutex that has starved its waiters passes to the next one at every Unlock. The two calls
// therefore interleave wherever they can, even on one core.
func TestWaiterThatJoinsWhileTheHeadLeavesIsAdmitted(t *testing.T) {
	for round := range 30 {
		r, head, next := waiters.New(nil), &waiter{name: "a"}, &waiter{name: "b"}
		r.Enqueue(head)
		var calls sync.WaitGroup
		var mayQuery bool
		calls.Go(func() {
			for range 3 {
				r.Enqueue(&slowWaiter{})
			}
		})
		time.Sleep(100 * time.Microsecond)
		calls.Go(func() { mayQuery = r.Enqueue(next) })
		time.Sleep(100 * time.Microsecond)
		r.Dequeue(head, false)
		calls.Wait()
		if !mayQuery && !next.admitted {
			t.Fatalf("round %d: the only waiter was never admitted", round)
		}
	}
}
