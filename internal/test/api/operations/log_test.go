package operations_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func wantLines(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: the log has\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestWaitIsLogged(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var log testbed.LogLines
		l := b.Locker(log.To(slog.LevelInfo))
		b.HoldAsContender("k", time.Minute, 0, 1, 2)
		var all sync.WaitGroup
		for range 20 { // goroutines that wait for the same key do not fill the log
			all.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(59*time.Second)) })
		}
		all.Wait()
		synctest.Wait() // events may come after the call that they are about
		lines := log.Take()
		if len(lines) < 6 || len(lines) > 10 {
			t.Errorf("%d lines in a minute, want 6 to 10:\n%s", len(lines), strings.Join(lines, "\n"))
		}
		first := strings.TrimSuffix(lines[0], " place=1") // one of the 20 knows its queue position
		wantLines(t, "after 2 s", []string{first}, `level=INFO msg="waiting for a lock that is held" key=k holder="a contender…" waited=2s left=58s`)
		if len(b.EventsOf(quorum.EventWaiting)) < 100 {
			t.Error("the other observer does not get every event")
		}
		testbed.Must(t, l, "k")
		synctest.Wait()
		wantLines(t, "the lock of a dead holder", log.Take(), `level=INFO msg="lock acquired that its last holder did not release" key=k token=… holder="`+programName+` on …" waited=1s left=14.8s`)
	})
}

func TestOutageIsLogged(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var log testbed.LogLines
		l := b.Locker(log.To(slog.LevelInfo), quorum.TTL(6*time.Second))
		var leases []*quorum.Lease
		for _, key := range []string{"one", "two", "three"} {
			leases = append(leases, testbed.Must(t, l, key))
		}
		b.Settle()
		wantLines(t, "everyday", log.Take())
		for _, s := range b.Spoil {
			s.Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		}
		_, _ = l.Acquire(t.Context(), "four", quorum.Wait(15*time.Second))
		synctest.Wait()
		count := map[string]int{}
		for _, line := range log.Take() {
			level, rest, _ := strings.Cut(line, " msg=")
			message := strings.Split(rest, `"`)[1]
			count[level+" "+message]++
			if strings.Contains(message, "stores") && !strings.Contains(line, "connection refused") {
				t.Errorf("a line without the reason: %s", line)
			}
		}
		for message, want := range map[string]int{
			"level=ERROR lock lost": 3, "level=WARN lock store failed": 3, "level=WARN lock not renewed": 1,
			"level=WARN waiting for stores to become available": 2, "level=WARN lock not acquired": 1,
		} {
			if count[message] != want {
				t.Errorf("%q appears %d times, want %d", message, count[message], want)
			}
			delete(count, message)
		}
		if len(count) > 0 {
			t.Errorf("also: %v", count)
		}
		for _, lease := range leases {
			_ = lease.Release(t.Context())
		}
	})
}

func TestRenewalRecoveryIsLogged(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var log testbed.LogLines
		testbed.Must(t, b.Locker(log.To(slog.LevelInfo), quorum.TTL(6*time.Second)), "k")
		for _, s := range b.Spoil {
			s.Set(storetest.On(storetest.Nth(storetest.VerbExtend, 1), storetest.Fail(testbed.ErrDown)))
		}
		synctest.Sleep(10 * time.Second)
		lines := slices.DeleteFunc(log.Take(), func(line string) bool { return !strings.Contains(line, "renewed") })
		wantLines(t, "one failure", lines,
			`level=WARN msg="lock not renewed" key=k token=… left=3.94s error="quorum: extend \"k\": too few stores are available (0 granted, 2 needed: a, b, c: dial tcp 10.0.0.7:6379: connect: connection refused)"`,
			`level=INFO msg="lock renewed again" key=k token=… left=5.94s`)
	})
}

// At debug level the log contains every event, but never the owner ID, which would be enough to
// release the lock.
func TestLogOmitsOwnerID(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var log testbed.LogLines
		l := b.Locker(log.To(slog.LevelDebug), quorum.TTL(3*time.Second))
		lease := testbed.Must(t, l, "k")
		time.Sleep(2 * time.Second)
		if _, err := l.Force(t.Context(), "k", quorum.Label("the operator")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		_ = lease.Release(t.Context())
		synctest.Wait()
		text := strings.Join(log.Take(), "\n")
		for _, want := range []string{
			`level=DEBUG msg="lock acquired" key=k token=…`, `level=DEBUG msg="lock renewed" key=k token=…`,
			`level=ERROR msg="lock lost" key=k token=… holder="the operator (`, `forced by the operator`,
		} {
			if !strings.Contains(text, want) {
				t.Errorf("the log lacks %s:\n%s", want, text)
			}
		}
		for _, call := range b.Spoil[0].Log(nil) {
			if strings.Contains(text, call.Request.Owner.Hex()) {
				t.Errorf("the log has an owner's ID:\n%s", text)
			}
		}
	})
}

// blockedLog blocks every write until it is closed.
type blockedLog chan struct{}

func (blockedLog) Enabled(context.Context, slog.Level) bool { return true }

func (b blockedLog) Handle(context.Context, slog.Record) error { <-b; return nil }

func (b blockedLog) WithAttrs([]slog.Attr) slog.Handler { return b }

func (b blockedLog) WithGroup(string) slog.Handler { return b }

// A lock is renewed although nobody reads the program's output.
func TestBlockedLogDoesNotStopRenewal(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		log := make(blockedLog)
		defer close(log)
		lease := testbed.Must(t, b.Locker(quorum.Log(slog.New(log)), quorum.TTL(3*time.Second)), "k")
		time.Sleep(time.Minute)
		if err := lease.Err(); err != nil {
			t.Errorf("the lock was lost: %v", err)
		}
		_ = lease.Release(t.Context())
	})
}

type spanKey struct{}

func TestObserversCanBeAddedAndCleared(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var first, second, added, silenced []quorum.Event
		keep := func(all *[]quorum.Event) func(quorum.Event) {
			var mu sync.Mutex
			return func(e quorum.Event) {
				mu.Lock()
				defer mu.Unlock()
				*all = append(*all, e)
			}
		}
		l := b.Locker(quorum.Observe(keep(&silenced)), quorum.Observe(nil), quorum.Observe(keep(&first)), quorum.Observe(keep(&second)))
		l.Observe(keep(&added))
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), spanKey{}, "span"))
		lease, err := l.Acquire(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		synctest.Wait()
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		for _, got := range [][]quorum.Event{first, second, added} {
			if len(got) != 2 || got[0].Kind != quorum.EventAcquired || got[0].Ended || got[1].Kind != quorum.EventReleased || !got[1].Ended {
				t.Errorf("an observer got %+v, want acquired and released", got)
			}
			for _, e := range got {
				if e.Context.Value(spanKey{}) != "span" || e.Context.Err() != nil {
					t.Errorf("event %v lacks the values of the caller's context, or is canceled with it", e.Kind)
				}
			}
		}
		if len(silenced)+len(b.AllEvents()) != 0 {
			t.Error("Observe(nil) did not remove the earlier observers")
		}
	})
}

func TestNestedLocksInOppositeOrdersAreVisibleToBothClients(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		keys := [2]string{"a", "b"}
		var logs [2]testbed.LogLines
		var errs [2]error
		var all sync.WaitGroup
		for i, outer := range keys {
			l := b.Locker(logs[i].To(slog.LevelInfo), quorum.Label("owner of "+outer))
			lease := testbed.Must(t, l, outer)
			all.Go(func() { // a waiter that holds nothing logs the same message just before
				time.Sleep(time.Second)
				_, _ = l.Acquire(t.Context(), keys[1-i], quorum.Wait(30*time.Second))
			})
			all.Go(func() {
				time.Sleep(1100 * time.Millisecond)
				_, errs[i] = l.Acquire(lease.Context(), keys[1-i], quorum.Wait(time.Minute))
			})
		}
		time.Sleep(5 * time.Second)
		for i, outer := range keys {
			want := fmt.Sprintf(`msg="waiting for a lock that is held" key=%s holder="owner of %[1]s`, keys[1-i])
			lines := logs[i].Take()
			if !slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, want) && strings.HasSuffix(l, "holding=["+outer+"]") }) {
				t.Errorf("the log of the owner of %s does not show the deadlock:\n%s", outer, strings.Join(lines, "\n"))
			}
			if !slices.ContainsFunc(b.EventsOf(quorum.EventWaiting), func(e quorum.Event) bool {
				return e.Key == keys[1-i] && slices.Equal(e.Holding, []string{outer})
			}) {
				t.Errorf("no event shows that the owner of %s waits", outer)
			}
		}
		all.Wait()
		for i, err := range errs {
			text := fmt.Sprint(err)
			if !errors.Is(err, quorum.ErrHeld) || !strings.Contains(text, fmt.Sprintf("acquire %q while holding %q", keys[1-i], keys[i])) ||
				!strings.Contains(text, "held by owner of "+keys[1-i]) || strings.Contains(text, "expires") {
				t.Errorf("Acquire = %v, want both keys and the holder, but no expiry", err)
			}
		}
	})
}

func TestNestedWaitsNameOnlyTheKeysThatAreHeld(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "pool#1")
		l, wait := b.Locker(), quorum.Wait(time.Second)
		nest := func(ctx context.Context, keys ...string) *quorum.Group {
			g, err := l.AcquireAll(ctx, keys)
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		released := nest(nest(t.Context(), "a").Context(), "released")
		ctx := nest(released.Context(), "b").Context()
		_ = released.Release(ctx)
		_, plain := l.Acquire(ctx, "pool#1", wait)
		_, slot := testbed.AnySlot(t, l, 1, wait)(ctx)
		_, group := l.AcquireAll(ctx, []string{"c", "d", "e", "pool#1"}, wait)
		_, single := l.TryAcquire(ctx, "pool#1")
		for want, err := range map[string]error{
			`"pool#1" while holding "a", "b": held`:                      plain,
			`"pool" while holding "a", "b": held`:                        slot,
			`"pool#1" while holding "a", "b", "c", "d" and 1 more: held`: group,
			`"pool#1": held`: single,
		} {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}
