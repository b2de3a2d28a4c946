package storetest_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// ask returns a request for the key that these tests use.
func ask(o quorum.Owner) quorum.Request {
	return quorum.Request{Key: "k", Owner: o, TTL: time.Minute, Limit: time.Second, MaxTTL: time.Minute, Set: 1}
}

func testOwner(id byte) quorum.Owner {
	return quorum.Owner{ID: quorum.OwnerID{id}, Attempt: 1}
}

// within returns a context that times out after d of simulated time.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// bubble runs f with a wrapped MapStore in a synctest bubble, which also detects leaked goroutines.
func bubble(t *testing.T, f func(t *testing.T, s *storetest.Spoiled, under *MapStore)) {
	synctest.Test(t, func(t *testing.T) {
		under := &MapStore{Now: time.Now}
		s := storetest.Spoil(under)
		f(t, s, under)
		s.Close()
		synctest.Wait()
	})
}

// taken reports whether the wrapped store has a vote.
func taken(t *testing.T, under quorum.Store) bool {
	t.Helper()
	probe := testOwner(99)
	if _, err := under.Acquire(t.Context(), ask(probe)); err != nil {
		return true
	}
	if err := under.Release(t.Context(), ask(probe)); err != nil {
		t.Fatal(err)
	}
	return false
}

func TestFaultsOfOneCall(t *testing.T) {
	boom := errors.New("boom")
	for _, tc := range []struct {
		name   string
		faults []storetest.Fault
		limit  time.Duration // of the caller's context
		want   error
		took   time.Duration
		taken  bool
		sent   int
	}{
		{"none", nil, time.Hour, nil, 0, true, 1},
		{"latency", []storetest.Fault{storetest.Latency(time.Second)}, time.Hour, nil, time.Second, true, 1},
		{"latency exceeds the deadline", []storetest.Fault{storetest.Latency(time.Second)}, time.Millisecond, context.DeadlineExceeded, time.Millisecond, false, 0},
		{"late reply", []storetest.Fault{storetest.LateReply(time.Second)}, time.Hour, nil, time.Second, true, 1},
		{"late reply exceeds the deadline", []storetest.Fault{storetest.LateReply(time.Second)}, time.Millisecond, context.DeadlineExceeded, time.Millisecond, true, 1},
		{"error", []storetest.Fault{storetest.Fail(boom)}, time.Hour, boom, 0, false, 0},
		{"default error", []storetest.Fault{storetest.Fail(nil)}, time.Hour, storetest.ErrSpoiled, 0, false, 0},
		{"dropped reply", []storetest.Fault{storetest.DropReply(boom)}, time.Hour, boom, 0, true, 1},
		{"hang", []storetest.Fault{storetest.Hang()}, time.Second, context.DeadlineExceeded, time.Second, false, 0},
		{"duplicated", []storetest.Fault{storetest.Double(0)}, time.Hour, nil, 0, true, 2},
		{"delayed error", []storetest.Fault{storetest.LateReply(time.Second), storetest.Fail(boom)}, time.Hour, boom, time.Second, false, 0},
		{"latency, then a dropped reply", []storetest.Fault{storetest.Latency(time.Second), storetest.DropReply(boom)}, time.Hour, boom, time.Second, true, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
				s.Set(storetest.Always(tc.faults...))
				_, err := s.Acquire(within(t, tc.limit), ask(testOwner(1)))
				if !errors.Is(err, tc.want) {
					t.Errorf("Acquire = %v, want %v", err, tc.want)
				}
				c := s.Log(nil)[0]
				if c.Took != tc.took || c.Sent != tc.sent || !c.Done || c.Outcome != quorum.OutcomeOf(err) {
					t.Errorf("logged %v (%v, sent %d), want %v and %d", c, c.Took, c.Sent, tc.took, tc.sent)
				}
				if got := taken(t, under); got != tc.taken {
					t.Errorf("the store has a vote: %v, want %v", got, tc.taken)
				}
			})
		})
	}
}

func TestLateApplyTakesEffectAfterCallReturns(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
		s.Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateApply(200*time.Millisecond, nil)))
		start := time.Now()
		if _, err := s.Acquire(within(t, 50*time.Millisecond), ask(testOwner(1))); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Acquire = %v, want the context's error", err)
		}
		if took := time.Since(start); took != 50*time.Millisecond {
			t.Errorf("the call took %v, want 50ms", took)
		}
		if err := s.Release(t.Context(), ask(testOwner(1))); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Release before the late apply = %v, want ErrNotHeld", err)
		}
		s.Wait()
		if took := time.Since(start); took != 250*time.Millisecond {
			t.Errorf("applied after %v, want 250ms", took)
		}
		if !taken(t, under) {
			t.Error("the late request was not applied")
		}
	})
}

func TestCloseCancelsDelayedRequests(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
		s.Set(storetest.Always(storetest.LateApply(time.Hour, storetest.ErrSpoiled)))
		start := time.Now()
		if _, err := s.Acquire(t.Context(), ask(testOwner(1))); err != storetest.ErrSpoiled {
			t.Fatalf("Acquire = %v, want ErrSpoiled", err)
		}
		s.Close()
		if waited := time.Since(start); waited != 0 {
			t.Errorf("Close waited %v for a request an hour away", waited)
		}
		if taken(t, under) {
			t.Error("a request was applied although the wrapper was closed")
		}
	})
}

func TestCloseUnblocksFrozenAndHungCalls(t *testing.T) {
	bubble(t, func(t *testing.T, _ *storetest.Spoiled, _ *MapStore) {
		for _, tc := range []struct {
			fault storetest.Fault
			want  error
		}{{storetest.Hang(), storetest.ErrSpoiled}, {storetest.Freeze(), nil}} {
			s := storetest.Spoil(&MapStore{Now: time.Now}, storetest.Always(tc.fault))
			done := make(chan error, 1)
			go func() {
				_, err := s.Acquire(t.Context(), ask(testOwner(1)))
				done <- err
			}()
			synctest.Wait()
			s.Close()
			if err := <-done; err != tc.want {
				t.Errorf("the call returned %v after Close, want %v", err, tc.want)
			}
		}
	})
}

func TestFreezeIgnoresTheContext(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
		s.Set(storetest.Always(storetest.Freeze()))
		done := make(chan error, 1)
		go func() {
			_, err := s.Acquire(within(t, time.Second), ask(testOwner(1)))
			done <- err
		}()
		synctest.Sleep(time.Minute)
		select {
		case err := <-done:
			t.Fatalf("the frozen call returned %v", err)
		default:
		}
		if calls := s.Log(nil); len(calls) != 1 || calls[0].Done || calls[0].Left != time.Second {
			t.Errorf("the log of a frozen call = %v", calls)
		}
		s.Thaw()
		if err := <-done; err != nil {
			t.Errorf("the thawed call = %v, want its grant", err)
		}
		if !taken(t, under) {
			t.Error("the thawed request was not applied")
		}
	})
}

func TestDelayedDuplicateSeesCurrentState(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
		s.Set(storetest.On(storetest.Nth(storetest.VerbAcquire, 1), storetest.Double(time.Second)))
		for _, err := range []error{
			second(s.Acquire(t.Context(), ask(testOwner(1)))),
			s.Release(t.Context(), ask(testOwner(1))),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if taken(t, under) {
			t.Fatal("the key is not free after its release")
		}
		s.Wait()
		if !taken(t, under) {
			t.Error("the delayed duplicate did not restore the vote")
		}
	})
}

func second[T any](_ T, err error) error { return err }

func TestRejectionOfDuplicatedRequestMayLeaveVote(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, _ *MapStore) {
		if _, err := s.Acquire(t.Context(), ask(testOwner(1))); err != nil {
			t.Fatal(err)
		}
		clean := func() bool {
			_, err := s.Acquire(t.Context(), ask(testOwner(2)))
			var r *quorum.RefusedError
			if !errors.As(err, &r) {
				t.Fatalf("Acquire = %v, want a rejection", err)
			}
			return r.Clean
		}
		if !clean() {
			t.Error("a rejection without faults is not Clean")
		}
		s.Set(storetest.Always(storetest.Double(0)))
		if clean() {
			t.Error("the rejection of a duplicated request is Clean")
		}
		s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		if !s.Limits().Doubles {
			t.Error("Pretend did not change Limits")
		}
	})
}

func TestRestartEmptyOnTheSecondCall(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, _ *MapStore) {
		s.Set(storetest.On(storetest.Nth(storetest.VerbExtend, 2), storetest.Do(func() {
			s.Replace(&MapStore{Now: time.Now})
		})))
		o := testOwner(1)
		_, err := s.Acquire(t.Context(), ask(o))
		for _, err := range []error{err, second(s.Extend(t.Context(), ask(o)))} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Extend(t.Context(), ask(o)); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Extend after the restart = %v, want ErrNotHeld", err)
		}
	})
}

func TestPanicPropagatesAndIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, _ *MapStore) {
		s.Set(storetest.Always(storetest.Panic("ouch")))
		defer func() {
			if p := recover(); p != "ouch" {
				t.Errorf("recovered %v, want ouch", p)
			}
			if c := s.Log(nil)[0]; !c.Done || c.Outcome != quorum.OutcomeUnknown {
				t.Errorf("logged %v", c)
			}
		}()
		_, _ = s.Acquire(t.Context(), ask(testOwner(1)))
	})
}

func TestLogRecordsContext(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, _ *MapStore) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_ = s.Release(ctx, ask(testOwner(1)))
		_, _ = s.Acquire(within(t, 3*time.Second), ask(testOwner(1)))
		calls := s.Log(nil)
		if calls[0].Context != context.Canceled || calls[0].Left != 0 || calls[0].Outcome != quorum.OutcomeUndelivered {
			t.Errorf("the first call = %+v, want one whose context was cancelled", calls[0])
		}
		if calls[1].Context != nil || calls[1].Left != 3*time.Second || calls[1].Outcome != quorum.OutcomeGranted {
			t.Errorf("the second call = %+v, want one with 3s left", calls[1])
		}
		if got := len(s.Log(storetest.Verbs(storetest.VerbAcquire))); got != 1 {
			t.Errorf("%d acquires are logged, want 1", got)
		}
	})
}

func TestRulesChangeWhileCallsRun(t *testing.T) {
	s := storetest.Spoil(&MapStore{Now: time.Now})
	defer s.Close()
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for range 50 {
				_, _ = s.Acquire(t.Context(), ask(testOwner(byte(i))))
				_ = s.Release(t.Context(), ask(testOwner(byte(i))))
				s.Set(storetest.On(storetest.Kinds(quorum.KindNew), storetest.Double(time.Microsecond)))
				s.Set()
			}
		})
	}
	wg.Wait()
	s.Wait()
	if got := len(s.Log(nil)); got != 800 {
		t.Errorf("%d calls are logged, want 800", got)
	}
}

func TestOptionalInterfacesArePreserved(t *testing.T) {
	plain := storetest.Spoil(&MapStore{Now: time.Now})
	if _, ok := quorum.As[quorum.HighWater](plain); ok {
		t.Error("the wrapper adds HighWater to a store that lacks it")
	}
	able := storetest.Spoil(storetest.NewReference())
	h, ok := quorum.As[quorum.HighWater](able)
	if !ok {
		t.Fatal("HighWater is hidden")
	}
	i, ok := quorum.As[quorum.Inspector](able)
	if !ok {
		t.Fatal("Inspector is hidden")
	}
	m, ok := quorum.As[quorum.Membership](able)
	if !ok {
		t.Fatal("Membership is hidden")
	}
	able.Set(storetest.Always(storetest.Fail(nil)))
	_, served := m.Serves(t.Context(), ask(testOwner(1)))
	serve := m.Serve(t.Context(), ask(testOwner(1)), nil, []quorum.Fingerprint{1})
	_, step := h.ReadStep(t.Context(), ask(testOwner(1)))
	_, state := i.Inspect(t.Context(), ask(testOwner(1)))
	for _, err := range []error{step, state, served, serve, h.Raise(t.Context(), ask(testOwner(1)), quorum.Raise{})} {
		if err != storetest.ErrSpoiled {
			t.Errorf("a call of an optional interface = %v, want ErrSpoiled", err)
		}
	}
	if got := len(able.Log(nil)); got != 5 {
		t.Errorf("%d calls are logged, want 5", got)
	}
}

func TestWrappedStorePassesSuite(t *testing.T) {
	f := manual(func(s *MapStore) quorum.Store { return storetest.Spoil(s) })
	storetest.Run(t, f)
}

func TestLateWatchReportsNothingAfterItHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Spoil(memstore.New("a"), storetest.Always(storetest.LateApply(time.Second, storetest.ErrSpoiled)))
		defer s.Close()
		w, _ := quorum.As[quorum.Watcher](s)
		err := w.Watch(within(t, time.Minute), ask(testOwner(1)), func(wake quorum.Wake) { t.Errorf("got %+v after Watch returned", wake) })
		if !errors.Is(err, storetest.ErrSpoiled) {
			t.Errorf("Watch = %v, want the injected fault", err)
		}
		s.Wait()
	})
}

func TestZeroLatencyAppliesARequestUnlessItsContextIsDone(t *testing.T) {
	bubble(t, func(t *testing.T, s *storetest.Spoiled, under *MapStore) {
		s.Set(storetest.Always(storetest.Latency(0)))
		for range 100 {
			if _, err := s.Acquire(within(t, 0), ask(testOwner(1))); err == nil {
				t.Fatal("the request succeeded although its context was done")
			}
		}
		if sent := s.Log(func(c storetest.Call) bool { return c.Sent > 0 }); len(sent) > 0 {
			t.Errorf("%d requests were forwarded although their context was done", len(sent))
		}
		if _, err := s.Acquire(t.Context(), ask(testOwner(1))); err != nil || !taken(t, under) {
			t.Errorf("Acquire = %v, want a vote", err)
		}
	})
}
