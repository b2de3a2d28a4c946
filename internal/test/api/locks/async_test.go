package locks_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
)

// inAsyncBubble runs f in a bubble with a Locker for three asyncStores.
func inAsyncBubble(t *testing.T, start func(c *quorum.Call, carry func()) bool, f func(t *testing.T, l *quorum.Locker, stores []*testbed.AsyncStore), options ...quorum.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var stores []*testbed.AsyncStore
		var members []quorum.Store
		for i := range 3 {
			s := &testbed.AsyncStore{Store: memstore.New(string(rune('a'+i)), memstore.WithClock(clock.Go())), Start: start}
			stores, members = append(stores, s), append(members, s)
		}
		set := testbed.MustCombine(t, quorum.Consensus(), members...)
		l, err := quorum.New(set, append(options, quorum.WithClock(clock.Go()), quorum.AskOrder(quorum.AllAtOnce))...)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = l.Close(context.Background()) // fails if no store ever responds
			time.Sleep(time.Minute)           // late responses have arrived
		}()
		f(t, l, stores)
	})
}

// acquireSettled acquires a lock and waits until all three stores have responded.
func acquireSettled(t *testing.T, l *quorum.Locker, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), "k", options...)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return lease
}

// acquireExtendRelease acquires, extends and releases a lock.
func acquireExtendRelease(t *testing.T, l *quorum.Locker) {
	t.Helper()
	lease := acquireSettled(t, l)
	if err := lease.Extend(t.Context(), time.Minute); err != nil {
		t.Error(err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

func counts(stores []*testbed.AsyncStore) (begun, asked int64) {
	for _, s := range stores {
		begun, asked = begun+s.Begun.Load(), asked+s.Asked.Load()
	}
	return begun, asked
}

// wantBegun checks that the nine calls of acquireExtendRelease are all made by Begin.
func wantBegun(t *testing.T, l *quorum.Locker, stores []*testbed.AsyncStore) {
	t.Helper()
	acquireExtendRelease(t, l)
	if begun, asked := counts(stores); begun != 9 || asked != 0 {
		t.Errorf("%d asynchronous and %d synchronous calls, want 9 and 0", begun, asked)
	}
}

func TestLockerUsesAsyncStoreInterface(t *testing.T) {
	inAsyncBubble(t, func(_ *quorum.Call, carry func()) bool {
		go carry()
		return true
	}, func(t *testing.T, l *quorum.Locker, stores []*testbed.AsyncStore) {
		wantBegun(t, l, stores)
	})
}

// A call may end before Begin returns.
func TestAsyncCallMayCompleteBeforeBeginReturns(t *testing.T) {
	inAsyncBubble(t, func(_ *quorum.Call, carry func()) bool {
		carry()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) { acquireExtendRelease(t, l) })
}

func TestDeclinedAsyncCallFallsBackToSynchronousCall(t *testing.T) {
	inAsyncBubble(t, func(*quorum.Call, func()) bool { return false }, func(t *testing.T, l *quorum.Locker, stores []*testbed.AsyncStore) {
		acquireExtendRelease(t, l)
		if _, asked := counts(stores); asked != 6 { // and three Extend
			t.Errorf("%d synchronous calls, want 6", asked)
		}
	})
}

// A second End of a call is ignored, even while a later call of the lease is in flight.
func TestAsyncCallIgnoresSecondCompletion(t *testing.T) {
	var first *quorum.Call
	inAsyncBubble(t, func(c *quorum.Call, carry func()) bool {
		if first == nil && c.Verb == quorum.VerbAcquire {
			first = c
		}
		go carry()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		lease := acquireSettled(t, l)
		first.End(quorum.Grant{Token: 1000}, nil)
		first.End(quorum.Grant{}, errors.New("no"))
		for _, v := range lease.Votes() {
			if v.Outcome != quorum.OutcomeGranted || v.Token == 1000 {
				t.Errorf("vote %+v", v)
			}
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestAsyncStoreThatPanics(t *testing.T) {
	var panics atomic.Int64
	inAsyncBubble(t, func(c *quorum.Call, carry func()) bool {
		if c.Verb == quorum.VerbAcquire && panics.Add(1) == 1 {
			panic("broken")
		}
		go carry()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err) // the other two stores are a quorum
		}
		unclear := 0
		for _, v := range lease.Votes() {
			if v.Outcome == quorum.OutcomeUnknown && v.Err != nil && strings.Contains(v.Err.Error(), "panicked: broken") {
				unclear++
			}
		}
		if unclear != 1 {
			t.Errorf("votes %+v, want one from a store that panicked", lease.Votes())
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A call that completes after its timeout is reported as timed out and delays nothing.
func TestLateAsyncCallIsReportedAsTimeout(t *testing.T) {
	inAsyncBubble(t, func(c *quorum.Call, _ func()) bool {
		go func() {
			time.Sleep(c.Request.Limit + time.Second)
			c.End(quorum.Grant{}, errors.New("connection reset"))
		}()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		began := time.Now()
		_, err := l.TryAcquire(t.Context(), "k", quorum.CallLimit(time.Second), quorum.AskOrder(quorum.AllAtOnce))
		if took := time.Since(began); !errors.Is(err, quorum.ErrNoQuorum) || took >= 2*time.Second {
			t.Errorf("%v after %v, want ErrNoQuorum before the stores respond", err, took)
		}
	})
	var told []string // the first error of each store
	inAsyncBubble(t, func(c *quorum.Call, carry func()) bool {
		go func() {
			if c.Verb == quorum.VerbExtend {
				time.Sleep(c.Request.Limit)
				c.End(quorum.Grant{}, errors.New("connection reset"))
			} else {
				carry()
			}
		}()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		lease := acquireSettled(t, l, quorum.AskOrder(quorum.AllAtOnce))
		if err := lease.Extend(t.Context(), time.Minute); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("%v, want ErrNoQuorum", err)
		}
		synctest.Wait()
		if want := "timed out after 1s (CallLimit): connection reset"; len(told) != 3 || told[0] != want || told[2] != want {
			t.Errorf("%q, want three occurrences of %q", told, want)
		}
		_ = lease.Release(t.Context())
	}, quorum.Observe(func() func(quorum.Event) {
		var mu sync.Mutex
		return func(e quorum.Event) {
			mu.Lock()
			defer mu.Unlock()
			if e.Kind == quorum.EventStoreFailed {
				told = append(told, e.Err.Error())
			}
		}
	}()))
}

// A blocked observer must not block the store's goroutine, which delivers other responses.
func TestAsyncResponsesDoNotWaitForAnObserver(t *testing.T) {
	var block chan struct{} // must be created inside the bubble
	var answered atomic.Int64
	observe := quorum.Observe(func(e quorum.Event) {
		if e.Kind == quorum.EventAcquired {
			<-block
		}
	})
	inAsyncBubble(t, func(_ *quorum.Call, carry func()) bool {
		go func() {
			carry()
			answered.Add(1)
		}()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		block = make(chan struct{})
		acquired := make(chan error, 1)
		go func() {
			_, err := l.Acquire(context.Background(), "k")
			acquired <- err
		}()
		synctest.Wait()
		if n := answered.Load(); n != 3 {
			t.Errorf("%d calls have ended while the observer blocks, want 3", n)
		}
		close(block)
		if err := <-acquired; err != nil {
			t.Error(err)
		}
	}, observe)
}

// Calls go to the wrapper of an Async store and do not bypass it.
func TestAsyncDoesNotBypassWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &testbed.AsyncStore{Store: memstore.New("a", memstore.WithClock(clock.Go()))}
		l, err := quorum.New(struct{ quorum.Store }{s}, quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close(context.Background()) }()
		lease, err := l.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil || s.Begun.Load() != 0 || s.Asked.Load() != 2 {
			t.Errorf("%v, %d asynchronous calls, %d synchronous calls", err, s.Begun.Load(), s.Asked.Load())
		}
	})
}

// A promotion moves the state machine to another lease while responses arrive.
func TestAsyncPromotion(t *testing.T) {
	inAsyncBubble(t, func(_ *quorum.Call, carry func()) bool {
		go carry()
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		for range 20 {
			lease := acquireSettled(t, l, quorum.Shared())
			heir, err := lease.Promote(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := heir.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// If a store ends a call and Begin then returns false, the call was made.
func TestCompletedAsyncCallIsNotRepeatedIfDeclined(t *testing.T) {
	inAsyncBubble(t, func(_ *quorum.Call, carry func()) bool {
		carry()
		return false
	}, func(t *testing.T, l *quorum.Locker, stores []*testbed.AsyncStore) {
		wantBegun(t, l, stores)
	})
}

// As with the synchronous method, an Extend that returns no token, or a token other than its
// Floor, has lost the vote.
func TestAsyncExtendWithoutToken(t *testing.T) {
	inAsyncBubble(t, func(c *quorum.Call, carry func()) bool {
		if c.Verb == quorum.VerbExtend {
			go c.End(quorum.Grant{}, nil)
		} else {
			go carry()
		}
		return true
	}, func(t *testing.T, l *quorum.Locker, _ []*testbed.AsyncStore) {
		lease := acquireSettled(t, l)
		_ = lease.Extend(t.Context(), 20*time.Second)
		if lease.Err() == nil {
			t.Error("the lease relies on votes with a different token")
		}
	})
}

// nameless panics in Name when panics is set.
type nameless struct {
	*testbed.AsyncStore
	panics atomic.Bool
}

func (s *nameless) Name() string {
	if s.panics.CompareAndSwap(true, false) {
		panic("no name")
	}
	return s.AsyncStore.Name()
}

// A panic in code that End calls is not a panic of the store. It must not become the result
// of the call.
func TestPanicInAsyncCompletionPropagates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &nameless{AsyncStore: &testbed.AsyncStore{Store: memstore.New("a", memstore.WithClock(clock.Go()))}}
		s.Start = func(c *quorum.Call, carry func()) bool {
			if c.Verb == quorum.VerbAcquire {
				s.panics.Store(true)
				c.End(quorum.Grant{}, nil) // the error about the missing token calls Name
			} else {
				carry()
			}
			return true
		}
		l, err := quorum.New(s, quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if p := recover(); p != "no name" {
				t.Errorf("recovered %v, want the panic itself", p)
			}
		}()
		_, err = l.TryAcquire(t.Context(), "k")
		t.Errorf("returned %v", err)
	})
}
