package api_test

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
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestWaiterReportsTheHolder(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.holdAsContender("k", time.Minute, 0, 1, 2)
		start := time.Now()
		_, err := b.locker().Acquire(t.Context(), "k", quorum.Wait(45*time.Second))
		if !errors.Is(err, quorum.ErrHeld) {
			t.Fatal(err)
		}
		waiting := b.eventsOf(quorum.EventWaiting)
		if len(waiting) != 5 {
			t.Fatalf("%d events in a wait of 45 s, want one after 2 s and one every 10 s: %+v", len(waiting), waiting)
		}
		for i, e := range waiting {
			at := 2*time.Second + time.Duration(i)*10*time.Second
			within(t, "the wait reported by the event", e.Took, at, at+50*time.Millisecond)
			// The last report is at most one backoff interval old.
			within(t, "the holder's remaining time", e.Left, time.Minute-e.Took, time.Minute-e.Took+time.Second+50*time.Millisecond)
			if e.Key != "k" || e.Label != "a rival" || !errors.Is(e.Err, quorum.ErrHeld) || len(e.Votes) != 3 {
				t.Errorf("event %d is %+v, want the key, the holder, ErrHeld and the votes", i, e)
			}
		}
		within(t, "the whole", time.Since(start), 45*time.Second, 45*time.Second+50*time.Millisecond)
	})
	t.Run("a short wait is not reported", func(t *testing.T) {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.holdAsContender("k", 1500*time.Millisecond, 0, 1, 2)
			must(t, b.locker(quorum.Backoff(time.Millisecond, 100*time.Millisecond)), "k")
			if waiting := b.eventsOf(quorum.EventWaiting); len(waiting) != 0 {
				t.Errorf("a wait below 2 s was reported: %+v", waiting)
			}
		})
	})
}

func TestWaitersReportTheirQueuePosition(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(), "k")
		var all sync.WaitGroup
		for range 3 {
			l := b.locker()
			for range 2 { // the second goroutine of a process sends no requests
				all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(5*time.Second)) })
				synctest.Wait()
			}
		}
		time.Sleep(4 * time.Second)
		var places []int
		for _, e := range b.eventsOf(quorum.EventWaiting) {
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
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.holdAsContender("k", time.Minute, 0, 1, 2)
		l := b.locker()
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(3*time.Second)) })
		}
		all.Wait()
		waiting := b.eventsOf(quorum.EventWaiting)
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
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.faultAll(storetest.VerbAcquire, storetest.Fail(errDown))
		time.AfterFunc(15*time.Second, func() { healed(b) })
		start := time.Now()
		must(t, b.locker(), "k")
		within(t, "Acquire", time.Since(start), 15*time.Second, 16*time.Second)
		b.settle()
		waiting := b.eventsOf(quorum.EventWaiting)
		if len(waiting) != 2 || matchedErrors(waiting[0].Err) != "ErrNoQuorum" || waiting[0].Label != "" {
			t.Errorf("waiting events: %+v, want two for an outage", waiting)
		}
		if done := b.eventsOf(quorum.EventAcquired); len(done) != 1 || done[0].Took < 15*time.Second {
			t.Errorf("EventAcquired = %+v, want the duration of the wait", done)
		}
	})
}

// A program that is waiting for its stores must not appear to hang.
func TestOutageIsLoggedWithoutAnObserver(t *testing.T) {
	var lines bytes.Buffer // output of package log, which is slog's default destination
	log.SetOutput(&lines)
	defer log.SetOutput(os.Stderr)
	inBubble(t, 3, func(t *testing.T, b *bed) {
		wait := func(limit time.Duration, options ...quorum.Option) string {
			t.Helper()
			lines.Reset()
			var all sync.WaitGroup
			l := b.locker(options...)
			for range 10 {
				all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(limit)) })
			}
			all.Wait()
			b.settle()
			return lines.String()
		}
		silent := quorum.Observe(nil)
		b.faultAll(storetest.VerbAcquire, storetest.Fail(errDown))
		if text := wait(50*time.Second, silent); strings.Count(text, "\n") != 1 || !strings.Contains(text, "connection refused") {
			t.Errorf("in an outage the log has %q, want one line with the reason", text)
		}
		if text := wait(time.Second, silent) + wait(time.Minute); text != "" {
			t.Errorf("a short wait, or one with an observer, logged %q", text)
		}
		healed(b)
		b.holdAsContender("k", time.Minute, 0, 1, 2)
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
		"all":      {wiped: []int{0, 1, 2}, want: 1},
		"majority": {wiped: []int{0, 1}, want: 1},
		"minority": {wiped: []int{0}},
		"observed": {wiped: []int{0, 1, 2}, observer: func(quorum.Event) {}},
	} {
		lines.Reset()
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			l := b.locker(quorum.Observe(test.observer))
			runJobs(t, l, 1)
			b.settle()
			b.restart(false, test.wiped...)
			_ = l.Check(t.Context()) // starts the quarantines
			time.Sleep(2 * time.Minute)
			runJobs(t, l, 1)
			b.settle()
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
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		out := &lateLog{start: make(chan struct{})}
		log.SetOutput(out)
		l := b.locker(quorum.Observe(nil))
		runJobs(t, l, 1)
		b.settle() // a restart while the servers are being numbered can cost another quarantine
		b.restart(false, 0, 1, 2)
		_ = l.Check(t.Context()) // starts the quarantines
		time.Sleep(2 * time.Minute)
		runJobs(t, l, 1)
		b.settle()
		close(out.start)
		if err := l.Close(t.Context()); err != nil || !out.written.Load() {
			t.Errorf("Close returned %v; loss logged: %v", err, out.written.Load())
		}
		time.Sleep(time.Second)
	})
}

func TestLongWaitEmitsFewEvents(t *testing.T) {
	for name, spoil := range map[string]func(b *bed){
		"held":     func(b *bed) { b.holdAsContender("k", time.Minute, 0, 1, 2) },
		"refusing": func(b *bed) { b.faultAll(storetest.VerbAcquire, storetest.Fail(errDown)) },
		"hanging":  func(b *bed) { b.faultAll(storetest.VerbAcquire, storetest.Hang()) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				l := b.locker()
				spoil(b)
				_, err := l.Acquire(t.Context(), "k", quorum.Wait(59*time.Second))
				if err == nil {
					t.Fatal("the lock was acquired")
				}
				if all := b.allEvents(); len(all) > 10 {
					t.Errorf("%d events in a minute, want at most 10: %+v", len(all), all)
				}
			})
		})
	}
}

func TestStoreFailureEventsAreRateLimited(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		b.spoil[1].Set(storetest.Always(storetest.Fail(errDown)))
		try := func() {
			lease := must(t, l, "k")
			time.Sleep(300 * time.Millisecond) // until all stores have been queried
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			b.settle()
		}
		for range 62 { // 50 s
			try()
		}
		failed := b.eventsOf(quorum.EventStoreFailed)
		if len(failed) != 1 || failed[0].Store != "b" || !errors.Is(failed[0].Err, errDown) || failed[0].Key != "" {
			t.Fatalf("store events: %+v, want one", failed)
		}
		time.Sleep(10 * time.Second)
		try()
		if failed := b.eventsOf(quorum.EventStoreFailed); len(failed) != 2 {
			t.Errorf("%d events after a minute, want 2", len(failed))
		}
	})
}

// A store's recovery is reported once, after a period without failures. For half of this test, the
// store fails acquisitions but still serves releases.
func TestStoreRecoveryIsReportedOnce(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker(quorum.TTL(3 * time.Second))
		must(t, l, "held")
		use := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				lease := must(t, l, "k")
				time.Sleep(300 * time.Millisecond) // until all stores have been queried
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
				b.settle()
			}
		}
		b.spoil[1].Set(storetest.Always(storetest.Fail(errDown)))
		use(70 * time.Second)
		b.spoil[1].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(errDown)))
		use(70 * time.Second)
		if again := b.eventsOf(quorum.EventStoreRecovered); len(again) != 0 {
			t.Fatalf("a store that grants nothing was reported as recovered: %+v", again)
		}
		healed(b)
		use(time.Minute)
		again := b.eventsOf(quorum.EventStoreRecovered)
		if len(again) != 1 || again[0].Store != "b" {
			t.Fatalf("recovery events: %+v, want one", again)
		}
		within(t, "the failure", again[0].Took, 149*time.Second, 152*time.Second)
		failed := len(b.eventsOf(quorum.EventStoreFailed))
		b.spoil[1].Set(storetest.Always(storetest.Fail(errDown)))
		use(time.Second)
		if n := len(b.eventsOf(quorum.EventStoreFailed)); n != failed+1 {
			t.Errorf("the next failure was reported %d times", n-failed)
		}
	})
}

// The new holder's event reports that the previous holder crashed.
func TestAcquiredEventReportsPreviousExpiryOrRelease(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.holdAsContender("k", time.Second, 0, 1, 2)
		l := b.locker()
		lease := must(t, l, "k")
		b.settle()
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		must(t, l, "k")
		b.settle()
		events := b.eventsOf(quorum.EventAcquired)
		if len(events) != 2 || events[0].Previous != quorum.PreviousExpired || events[1].Previous != quorum.PreviousReleased {
			t.Errorf("events %+v, want PreviousExpired and PreviousReleased", events)
		}
	})
}

func TestExpiryWarningIsEmittedOnce(t *testing.T) {
	// The stores drop every request from the start, so the warning comes from the local clock.
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(quorum.TTL(10*time.Second), quorum.Expiring(3*time.Second)), "k")
		start := time.Now()
		b.settle()
		for _, sp := range b.spoil {
			sp.Set(storetest.Always(storetest.Hang()))
		}
		warned := func() []quorum.Event { return b.eventsOf(quorum.EventExpiring) }
		time.Sleep(6500*time.Millisecond - time.Since(start))
		if len(warned()) != 0 {
			t.Error("warned before 6.5 s")
		}
		time.Sleep(7100*time.Millisecond - time.Since(start))
		if w := warned(); len(w) != 1 || w[0].Left != 3*time.Second || w[0].Key != "k" {
			t.Errorf("at 7.1 s: %+v, want one event with 3 s left", w)
		}
		<-lease.Context().Done()
		b.settle()
		if lost := b.eventsOf(quorum.EventLost); len(warned()) != 1 || len(lost) != 1 || !errors.Is(lost[0].Err, quorum.ErrLost) || lost[0].Token != lease.Token() {
			t.Errorf("at the end: %+v and %+v, want one of each", warned(), lost)
		}
	})
	t.Run("warns again after a successful renewal", func(t *testing.T) {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			must(t, b.locker(quorum.TTL(10*time.Second), quorum.Expiring(3*time.Second)), "k")
			for range 2 {
				b.faultAll(storetest.VerbExtend, storetest.Hang())
				time.Sleep(8 * time.Second)
				healed(b)
				time.Sleep(4 * time.Second)
			}
			if n := len(b.eventsOf(quorum.EventExpiring)); n != 2 || len(b.eventsOf(quorum.EventLost)) != 0 {
				t.Errorf("two outages caused %d warnings and %d losses", n, len(b.eventsOf(quorum.EventLost)))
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
		b := &bed{t: t}
		policy := "maxmemory-policy allkeys-lru may evict locks; set noeviction"
		b.set = mustCombine(t, quorum.Consensus(),
			&wrapper{advised{memstore.New("a", memstore.WithClock(clock.Go())), []string{policy, "more"}}, "a"},
			memstore.New("b", memstore.WithClock(clock.Go())))
		l := b.locker()
		if len(b.allEvents()) != 0 {
			t.Error("advice was reported before the first response")
		}
		for range 3 {
			if err := must(t, l, "k").Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		advice := b.eventsOf(quorum.EventAdvice)
		if len(advice) != 2 || advice[0].Store != "a" || advice[0].Err.Error() != policy || advice[0].Key != "" {
			t.Errorf("advice: %+v, want two messages from store a, once each", advice)
		}
	})
}

func TestLeaseEventsAreOrdered(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(quorum.TTL(3*time.Second)), "k")
		time.Sleep(1500 * time.Millisecond)
		b.faultAll(storetest.VerbExtend, storetest.Fail(errDown))
		time.Sleep(600 * time.Millisecond)
		healed(b)
		time.Sleep(time.Second)
		if err := lease.Release(context.Background()); err != nil {
			t.Fatal(err)
		}
		b.settle()
		var kinds []quorum.EventKind
		for _, e := range b.allEvents() {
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
		l := locker(t, 3, options...)
		for run := range 3 { // on a busy machine some of them need more goroutines
			n := testing.AllocsPerRun(200, func() {
				if err := must(t, l, "k").Release(t.Context()); err != nil {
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
	inBubble(t, 1, func(t *testing.T, b *bed) {
		l := b.locker()
		for _, key := range []string{"job", "job\r", "job\r\n"} {
			must(t, l, key)
		}
		if advice := b.eventsOf(quorum.EventAdvice); len(advice) != 1 || advice[0].Key != "job\r" || advice[0].Err == nil {
			t.Errorf("got %+v, want one piece of advice, about the first such key", advice)
		}
	})
}

// A gauge of held locks can be incremented on EventAcquired and decremented on Ended.
func TestEveryLeaseEndsInOneEvent(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker(quorum.TTL(3 * time.Second))
		must(t, l, "forgotten")
		lost := must(t, l, "lost")
		if _, err := l.Force(t.Context(), "lost"); err != nil {
			t.Fatal(err)
		}
		<-lost.Context().Done()
		_ = lost.Release(t.Context())
		twice := must(t, l, "twice")
		b.faultAll(storetest.VerbRelease, storetest.Fail(errDown))
		_ = twice.Release(t.Context())
		healed(b)
		_ = twice.Release(t.Context())
		reader := must(t, l, "promoted", quorum.Shared())
		if _, err := reader.Promote(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // no events are delivered after Close
		_ = l.Close(t.Context())
		held := map[string]int{}
		for _, e := range b.allEvents() {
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
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		first := must(t, l, "k")
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				lease := must(t, l, "k")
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
		for _, e := range b.eventsOf(quorum.EventAcquired) {
			waited += e.Took
		}
		for _, e := range b.eventsOf(quorum.EventReleased) {
			held += e.Took
		}
		within(t, "the total waiting time", waited, 6*time.Second, 6100*time.Millisecond)
		within(t, "the total holding time", held, 4*time.Second, 4100*time.Millisecond)
	})
}
