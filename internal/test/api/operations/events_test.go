package operations_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"os"
	"slices"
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
	"github.com/quorumlock/quorum/storetest"
)

func TestWaiterReportsTheHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.HoldAsContender("k", time.Minute, 0, 1, 2)
		start := time.Now()
		_, err := b.Locker().Acquire(t.Context(), "k", quorum.Wait(45*time.Second))
		if !errors.Is(err, quorum.ErrHeld) {
			t.Fatal(err)
		}
		waiting := b.EventsOf(quorum.EventWaiting)
		if len(waiting) != 5 {
			t.Fatalf("%d events in a wait of 45 s, want one after 2 s and one every 10 s: %+v", len(waiting), waiting)
		}
		for i, e := range waiting {
			at := 2*time.Second + time.Duration(i)*10*time.Second
			testbed.Within(t, "the wait reported by the event", e.Took, at, at+50*time.Millisecond)
			// The last report is at most one backoff interval old.
			testbed.Within(t, "the holder's remaining time", e.Left, time.Minute-e.Took, time.Minute-e.Took+time.Second+50*time.Millisecond)
			if e.Key != "k" || e.Label != "a contender" || !errors.Is(e.Err, quorum.ErrHeld) || len(e.Votes) != 3 {
				t.Errorf("event %d is %+v, want the key, the holder, ErrHeld and the votes", i, e)
			}
		}
		testbed.Within(t, "the whole", time.Since(start), 45*time.Second, 45*time.Second+50*time.Millisecond)
	})
	t.Run("a short wait is not reported", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.HoldAsContender("k", 1500*time.Millisecond, 0, 1, 2)
			testbed.Must(t, b.Locker(quorum.Backoff(time.Millisecond, 100*time.Millisecond)), "k")
			if waiting := b.EventsOf(quorum.EventWaiting); len(waiting) != 0 {
				t.Errorf("a wait below 2 s was reported: %+v", waiting)
			}
		})
	})
}

func TestWaitersReportTheirQueuePosition(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k")
		var all sync.WaitGroup
		for range 3 {
			l := b.Locker()
			for range 2 { // the second goroutine of a process sends no requests
				all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(5*time.Second)) })
				synctest.Wait()
			}
		}
		time.Sleep(4 * time.Second)
		var places []int
		for _, e := range b.EventsOf(quorum.EventWaiting) {
			places = append(places, e.Place)
		}
		if slices.Sort(places); !slices.Equal(places, []int{0, 0, 0, 1, 2, 3}) {
			t.Errorf("the waiters report the positions %v", places)
		}
		_ = lease.Release(t.Context())
		all.Wait()
	})
}

func TestQueuedWaitersReportErrHeld(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.HoldAsContender("k", time.Minute, 0, 1, 2)
		l := b.Locker()
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(3*time.Second)) })
		}
		all.Wait()
		waiting := b.EventsOf(quorum.EventWaiting)
		if len(waiting) != 3 {
			t.Fatalf("%d events for three waiters", len(waiting))
		}
		for _, e := range waiting {
			if !errors.Is(e.Err, quorum.ErrHeld) {
				t.Errorf("a waiter reports %v, want ErrHeld", e.Err)
			}
		}
	})
}

func TestWaiterReportsUnavailableStores(t *testing.T) {
	// The waiter keeps trying until the stores recover.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown))
		time.AfterFunc(15*time.Second, func() { testbed.Healed(b) })
		start := time.Now()
		testbed.Must(t, b.Locker(), "k")
		testbed.Within(t, "Acquire", time.Since(start), 15*time.Second, 16*time.Second)
		b.Settle()
		waiting := b.EventsOf(quorum.EventWaiting)
		if len(waiting) != 2 || testbed.MatchedErrors(waiting[0].Err) != "ErrNoQuorum" || waiting[0].Label != "" {
			t.Errorf("waiting events: %+v, want two for an outage", waiting)
		}
		if done := b.EventsOf(quorum.EventAcquired); len(done) != 1 || done[0].Took < 15*time.Second {
			t.Errorf("EventAcquired = %+v, want the duration of the wait", done)
		}
	})
}

// A program that is waiting for its stores must not appear to hang.
func TestOutageIsLoggedWithoutAnObserver(t *testing.T) {
	var lines bytes.Buffer // output of package log, which is slog's default destination
	log.SetOutput(&lines)
	defer log.SetOutput(os.Stderr)
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		wait := func(limit time.Duration, options ...quorum.Option) string {
			t.Helper()
			lines.Reset()
			var all sync.WaitGroup
			l := b.Locker(options...)
			for range 10 {
				all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(limit)) })
			}
			all.Wait()
			b.Settle()
			return lines.String()
		}
		silent := quorum.Observe(nil)
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown))
		if text := wait(50*time.Second, silent); strings.Count(text, "\n") != 1 || !strings.Contains(text, "connection refused") {
			t.Errorf("in an outage the log has %q, want one line with the reason", text)
		}
		if text := wait(time.Second, silent) + wait(time.Minute); text != "" {
			t.Errorf("a short wait, or one with an observer, logged %q", text)
		}
		testbed.Healed(b)
		b.HoldAsContender("k", time.Minute, 0, 1, 2)
		if text := wait(50*time.Second, silent); text != "" {
			t.Errorf("waiting for a held lock logged %q", text)
		}
	})
}

// A lost value reads like one that was never set, so the program cannot notice the loss itself.
func TestLossOfValuesIsLoggedWithoutAnObserver(t *testing.T) {
	var lines bytes.Buffer
	log.SetOutput(&lines)
	defer log.SetOutput(os.Stderr)
	for name, test := range map[string]struct {
		wiped    []int
		observer func(quorum.Event)
		want     int
	}{
		"all":      {wiped: []int{0, 1, 2}}, // they look new
		"majority": {wiped: []int{0, 1}, want: 1},
		"minority": {wiped: []int{0}},
		"observed": {wiped: []int{0, 1}, observer: func(quorum.Event) {}},
	} {
		lines.Reset()
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.Observe(test.observer))
			testbed.RunJobs(t, l, 1)
			b.Settle()
			b.Restart(false, test.wiped...)
			_ = l.Check(t.Context()) // starts the quarantines
			time.Sleep(2 * time.Minute)
			testbed.RunJobs(t, l, 1)
			b.Settle()
		})
		if got := strings.Count(lines.String(), "quorum may have lost lock values"); got != test.want {
			t.Errorf("%s: the log has %d reports, want %d:\n%s", name, got, test.want, &lines)
		}
		if got := strings.Count(lines.String(), "ignore this if you use only plain locks"); got != test.want {
			t.Errorf("%s: %d reports say who can ignore them, want %d:\n%s", name, got, test.want, &lines)
		}
	}
}

// lateLog completes a write shortly after start is closed.
type lateLog struct {
	start   chan struct{}
	written atomic.Bool
}

func (w *lateLog) Write(p []byte) (int, error) {
	<-w.start
	time.Sleep(20 * time.Millisecond)
	w.written.Store(true)
	return len(p), nil
}

// Only one client finds a loss, and it may be a short job that exits after Close.
func TestCloseWaitsUntilLossOfValuesIsLogged(t *testing.T) {
	defer log.SetOutput(os.Stderr)
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		out := &lateLog{start: make(chan struct{})}
		log.SetOutput(out)
		l := b.Locker(quorum.Observe(nil))
		testbed.RunJobs(t, l, 1)
		b.Settle() // a restart while the servers are being numbered can cost another quarantine
		b.Restart(false, 0, 1)
		_ = l.Check(t.Context()) // starts the quarantines
		time.Sleep(2 * time.Minute)
		testbed.RunJobs(t, l, 1)
		b.Settle()
		close(out.start)
		if err := l.Close(t.Context()); err != nil || !out.written.Load() {
			t.Errorf("Close returned %v; loss logged: %v", err, out.written.Load())
		}
		time.Sleep(time.Second)
	})
}

func TestLongWaitEmitsFewEvents(t *testing.T) {
	for name, spoil := range map[string]func(b *testbed.Bed){
		"held":     func(b *testbed.Bed) { b.HoldAsContender("k", time.Minute, 0, 1, 2) },
		"refusing": func(b *testbed.Bed) { b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown)) },
		"hanging":  func(b *testbed.Bed) { b.FaultAll(storetest.VerbAcquire, storetest.Hang()) },
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker()
				spoil(b)
				_, err := l.Acquire(t.Context(), "k", quorum.Wait(59*time.Second))
				if err == nil {
					t.Fatal("the lock was acquired")
				}
				if all := b.AllEvents(); len(all) > 10 {
					t.Errorf("%d events in a minute, want at most 10: %+v", len(all), all)
				}
			})
		})
	}
}

func TestStoreFailureEventsAreRateLimited(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Spoil[1].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		try := func() {
			lease := testbed.Must(t, l, "k")
			time.Sleep(300 * time.Millisecond) // until all stores have been queried
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			b.Settle()
		}
		for range 62 { // 50 s
			try()
		}
		failed := b.EventsOf(quorum.EventStoreFailed)
		if len(failed) != 1 || failed[0].Store != "b" || !errors.Is(failed[0].Err, testbed.ErrDown) || failed[0].Key != "" {
			t.Fatalf("store events: %+v, want one", failed)
		}
		time.Sleep(10 * time.Second)
		try()
		if failed := b.EventsOf(quorum.EventStoreFailed); len(failed) != 2 {
			t.Errorf("%d events after a minute, want 2", len(failed))
		}
	})
}

// A store's recovery is reported once, after a period without failures. For half of this test, the
// store fails acquisitions but still serves releases.
func TestStoreRecoveryIsReportedOnce(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		testbed.Must(t, l, "held")
		use := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				lease := testbed.Must(t, l, "k")
				time.Sleep(300 * time.Millisecond) // until all stores have been queried
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				b.Settle()
			}
		}
		b.Spoil[1].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		use(70 * time.Second)
		b.Spoil[1].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(testbed.ErrDown)))
		use(70 * time.Second)
		if again := b.EventsOf(quorum.EventStoreRecovered); len(again) != 0 {
			t.Fatalf("a store that grants nothing was reported as recovered: %+v", again)
		}
		testbed.Healed(b)
		use(time.Minute)
		again := b.EventsOf(quorum.EventStoreRecovered)
		if len(again) != 1 || again[0].Store != "b" {
			t.Fatalf("recovery events: %+v, want one", again)
		}
		testbed.Within(t, "the failure", again[0].Took, 149*time.Second, 152*time.Second)
		failed := len(b.EventsOf(quorum.EventStoreFailed))
		b.Spoil[1].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		use(time.Second)
		if n := len(b.EventsOf(quorum.EventStoreFailed)); n != failed+1 {
			t.Errorf("the next failure was reported %d times", n-failed)
		}
	})
}

// The new holder's event reports that the previous holder crashed.
func TestAcquiredEventReportsPreviousExpiryOrRelease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.HoldAsContender("k", time.Second, 0, 1, 2)
		l := b.Locker()
		lease := testbed.Must(t, l, "k")
		b.Settle()
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		testbed.Must(t, l, "k")
		b.Settle()
		events := b.EventsOf(quorum.EventAcquired)
		if len(events) != 2 || events[0].Previous != quorum.PreviousExpired || events[1].Previous != quorum.PreviousReleased {
			t.Errorf("events %+v, want PreviousExpired and PreviousReleased", events)
		}
	})
}

func TestExpiryWarningIsEmittedOnce(t *testing.T) {
	// The stores drop every request from the start, so the warning comes from the local clock.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(quorum.TTL(10*time.Second), quorum.Expiring(3*time.Second)), "k")
		start := time.Now()
		b.Settle()
		for _, sp := range b.Spoil {
			sp.Set(storetest.Always(storetest.Hang()))
		}
		warned := func() []quorum.Event { return b.EventsOf(quorum.EventExpiring) }
		time.Sleep(6500*time.Millisecond - time.Since(start))
		if len(warned()) != 0 {
			t.Error("warned before 6.5 s")
		}
		time.Sleep(7100*time.Millisecond - time.Since(start))
		if w := warned(); len(w) != 1 || w[0].Left != 3*time.Second || w[0].Key != "k" {
			t.Errorf("at 7.1 s: %+v, want one event with 3 s left", w)
		}
		<-lease.Context().Done()
		b.Settle()
		if lost := b.EventsOf(quorum.EventLost); len(warned()) != 1 || len(lost) != 1 || !errors.Is(lost[0].Err, quorum.ErrLost) || lost[0].Token != lease.Token() {
			t.Errorf("at the end: %+v and %+v, want one of each", warned(), lost)
		}
	})
	t.Run("warns again after a successful renewal", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			testbed.Must(t, b.Locker(quorum.TTL(10*time.Second), quorum.Expiring(3*time.Second)), "k")
			for range 2 {
				b.FaultAll(storetest.VerbExtend, storetest.Hang())
				time.Sleep(8 * time.Second)
				testbed.Healed(b)
				time.Sleep(4 * time.Second)
			}
			if n := len(b.EventsOf(quorum.EventExpiring)); n != 2 || len(b.EventsOf(quorum.EventLost)) != 0 {
				t.Errorf("two outages caused %d warnings and %d losses", n, len(b.EventsOf(quorum.EventLost)))
			}
		})
	})
}

// advised is a store that implements Adviser.
type advised struct {
	*memstore.Store
	advice []string
}

func (a advised) Advice() []string { return a.advice }

func TestAdviceIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &testbed.Bed{T: t}
		policy := "maxmemory-policy allkeys-lru may evict locks; set noeviction"
		b.Set = testbed.MustCombine(t, quorum.Consensus(),
			&wrapper{advised{memstore.New("a", memstore.WithClock(clock.Go())), []string{policy, "more"}}, "a"},
			memstore.New("b", memstore.WithClock(clock.Go())))
		l := b.Locker()
		if len(b.AllEvents()) != 0 {
			t.Error("advice was reported before the first response")
		}
		for range 3 {
			if err := testbed.Must(t, l, "k").Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		advice := b.EventsOf(quorum.EventAdvice)
		if len(advice) != 2 || advice[0].Store != "a" || advice[0].Err.Error() != policy || advice[0].Key != "" {
			t.Errorf("advice: %+v, want two messages from store a, once each", advice)
		}
	})
}

func TestLeaseEventsAreOrdered(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(quorum.TTL(3*time.Second)), "k")
		time.Sleep(1500 * time.Millisecond)
		b.FaultAll(storetest.VerbExtend, storetest.Fail(testbed.ErrDown))
		time.Sleep(600 * time.Millisecond)
		testbed.Healed(b)
		time.Sleep(time.Second)
		if err := lease.Release(context.Background()); err != nil {
			t.Fatal(err)
		}
		b.Settle()
		var kinds []quorum.EventKind
		for _, e := range b.AllEvents() {
			if e.Kind != quorum.EventStoreFailed && (len(kinds) == 0 || kinds[len(kinds)-1] != e.Kind) {
				kinds = append(kinds, e.Kind)
			}
			if e.Kind != quorum.EventStoreFailed && (e.Key != "k" || e.Token != lease.Token()) {
				t.Errorf("event %+v, want key and token %d", e, lease.Token())
			}
		}
		want := []quorum.EventKind{quorum.EventAcquired, quorum.EventRenewed, quorum.EventRenewFailed, quorum.EventRenewed, quorum.EventReleased}
		if len(kinds) != len(want) {
			t.Fatalf("events %v, want %v", kinds, want)
		}
		for i := range want {
			if kinds[i] != want[i] {
				t.Fatalf("events %v, want %v", kinds, want)
			}
		}
	})
}

func TestEventsCostNothingWhenOff(t *testing.T) {
	cost := func(options ...quorum.Option) (least float64) {
		l := testbed.MemoryLocker(t, 3, options...)
		for run := range 3 { // on a busy machine some of them need more goroutines
			n := testing.AllocsPerRun(200, func() {
				if err := testbed.Must(t, l, "k").Release(t.Context()); err != nil {
					t.Fatal(err)
				}
			})
			if run == 0 || n < least {
				least = n
			}
		}
		return least
	}
	var events atomic.Int64
	var off, on float64
	for tries := 0; tries < 10 && on < off+2; tries++ {
		off, on = cost(), cost(quorum.Observe(func(quorum.Event) { events.Add(1) }))
	}
	t.Logf("%.0f allocations without an observer, %.0f with one", off, on)
	if on < off+2 {
		t.Errorf("%.0f allocations without an observer and %.0f with one: unobserved events have a cost", off, on)
	}
	if events.Load() == 0 {
		t.Error("the observer saw nothing")
	}
}

// The library accepts such keys because programs may use them intentionally.
func TestKeyWithSurroundingWhitespaceIsDistinctAndReported(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for _, key := range []string{"job", "job\r", "job\r\n"} {
			testbed.Must(t, l, key)
		}
		if advice := b.EventsOf(quorum.EventAdvice); len(advice) != 1 || advice[0].Key != "job\r" || advice[0].Err == nil {
			t.Errorf("got %+v, want one piece of advice, about the first such key", advice)
		}
	})
}

// A gauge of held locks can be incremented on EventAcquired and decremented on Ended.
func TestEveryLeaseEndsInOneEvent(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		testbed.Must(t, l, "forgotten")
		lost := testbed.Must(t, l, "lost")
		if _, err := l.Force(t.Context(), "lost"); err != nil {
			t.Fatal(err)
		}
		<-lost.Context().Done()
		_ = lost.Release(t.Context())
		twice := testbed.Must(t, l, "twice")
		b.FaultAll(storetest.VerbRelease, storetest.Fail(testbed.ErrDown))
		_ = twice.Release(t.Context())
		testbed.Healed(b)
		_ = twice.Release(t.Context())
		reader := testbed.Must(t, l, "promoted", quorum.Shared())
		if _, err := reader.Promote(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // no events are delivered after Close
		_ = l.Close(t.Context())
		held := map[string]int{}
		for _, e := range b.AllEvents() {
			if e.Kind == quorum.EventAcquired {
				held[e.Key]++
			}
			if e.Ended {
				held[e.Key]--
			}
		}
		for key, n := range held {
			if n != 0 {
				t.Errorf("%d leases on %q have not ended", n, key)
			}
		}
		if len(held) != 4 {
			t.Errorf("events by key: %v", held)
		}
	})
}

// Events alone are enough to measure wait and hold times.
func TestEventsReportHowLongWaitersWaited(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		first := testbed.Must(t, l, "k")
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				lease := testbed.Must(t, l, "k")
				time.Sleep(time.Second)
				_ = lease.Release(t.Context())
			})
		}
		time.Sleep(time.Second)
		if err := first.Release(t.Context()); err != nil {
			t.Error(err)
		}
		all.Wait()
		synctest.Wait()
		var waited, held time.Duration
		for _, e := range b.EventsOf(quorum.EventAcquired) {
			waited += e.Took
		}
		for _, e := range b.EventsOf(quorum.EventReleased) {
			held += e.Took
		}
		testbed.Within(t, "the total waiting time", waited, 6*time.Second, 6100*time.Millisecond)
		testbed.Within(t, "the total holding time", held, 4*time.Second, 4100*time.Millisecond)
	})
}

// The program holds a mutex around TryAcquire, and its observer takes that mutex to count failures.
func TestObserverOfAFailureMayWaitForTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := storetest.Servers(3)
		holder, _ := storetest.NewProcess(t, servers)
		testbed.Must(t, holder, "k")
		returned, observed := make(chan struct{}), make(chan struct{})
		locks, links := storetest.NewProcess(t, servers, quorum.Observe(func(e quorum.Event) {
			if e.Kind != quorum.EventFailed {
				return
			}
			defer close(observed)
			select {
			case <-returned:
			case <-time.After(time.Hour):
				t.Error("TryAcquire and its observer wait for each other")
			}
		}))
		for _, link := range links {
			link.Set(storetest.Always(storetest.Latency(time.Millisecond)))
		}
		_, _ = locks.TryAcquire(t.Context(), "k")
		close(returned)
		<-observed
	})
}
