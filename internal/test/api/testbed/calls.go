package testbed

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/leasedata"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func MemoryLocker(tb testing.TB, n int, options ...quorum.Option) *quorum.Locker {
	tb.Helper()
	var members []quorum.Store
	for i := range n {
		members = append(members, memstore.New(fmt.Sprint("m", i)))
	}
	set := MustCombine(tb, quorum.Consensus(), members...)
	l, err := quorum.New(set, options...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = l.Close(tb.Context()) })
	return l
}

type lockedFunc = func(context.Context, *quorum.Lease) error

// LockRunners are the ways to run a function under the lock "k".
var LockRunners = map[string]func(context.Context, *quorum.Locker, lockedFunc) error{
	"Do":    func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error { return l.Do(ctx, "k", fn) },
	"Elect": func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error { return l.Elect(ctx, "k", fn) },
	"Once":  func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error { return l.Once(ctx, "k", "1", fn) },
	"Do with a promotion": func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error {
		return l.Do(ctx, "k", func(ctx context.Context, reader *quorum.Lease) error {
			writer, err := reader.Promote(ctx)
			if err != nil {
				return err
			}
			return fn(ctx, writer)
		}, quorum.Shared())
	},
}

var LockCalls = storetest.Verbs(storetest.VerbAcquire, storetest.VerbExtend, storetest.VerbRelease)

// AcquireLater acquires and releases the key "k" in the background, and delivers the error of Acquire.
func AcquireLater(ctx context.Context, l *quorum.Locker, options ...quorum.Option) <-chan error {
	done := make(chan error, 1)
	go func() { // exits when the lock is released, or with ctx
		lease, err := l.Acquire(ctx, "k", options...)
		if err == nil {
			_ = lease.Release(ctx)
		}
		done <- err
	}()
	return done
}

// MatchedErrors returns the names of the errors that err matches.
func MatchedErrors(err error) string {
	var out []string
	for _, s := range []struct {
		name string
		err  error
	}{
		{"ErrHeld", quorum.ErrHeld}, {"ErrNoQuorum", quorum.ErrNoQuorum}, {"ErrExpired", quorum.ErrExpired},
		{"ErrMismatch", quorum.ErrMismatch}, {"ErrLost", quorum.ErrLost}, {"ErrReleased", quorum.ErrReleased},
		{"ErrNotHeld", quorum.ErrNotHeld}, {"ErrClosed", quorum.ErrClosed}, {"ErrInvalidKey", quorum.ErrInvalidKey},
		{"ErrInvalidTTL", quorum.ErrInvalidTTL}, {"Canceled", context.Canceled}, {"DeadlineExceeded", context.DeadlineExceeded},
	} {
		if errors.Is(err, s.err) {
			out = append(out, s.name)
		}
	}
	return strings.Join(out, " ")
}

// OneByOne makes the order of the stores' responses deterministic.
var OneByOne = quorum.AskOrder(quorum.InOrder)

func ErrorOf(_ *quorum.Lease, err error) error { return err }

func (b *Bed) Take(l *quorum.Locker, key string, options ...quorum.Option) *quorum.Lease {
	b.T.Helper()
	lease, err := l.Acquire(b.T.Context(), key, options...)
	if err != nil {
		b.T.Fatal(err)
	}
	return lease
}

// Zone returns the stores of zone z.
func (b *Bed) Zone(z int) []*storetest.Spoiled { return b.Spoil[z*Nodes : (z+1)*Nodes] }

// Healed makes every store work again, and returns b.
func Healed(b *Bed) *Bed {
	for _, sp := range b.Spoil {
		sp.Set()
	}
	return b
}

// ForceAndRelease forcibly acquires "k" and releases it. It may run on any goroutine.
func ForceAndRelease(t *testing.T, l *quorum.Locker) {
	t.Helper()
	forced, err := l.Force(t.Context(), "k")
	if err == nil {
		err = forced.Release(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}

func CheckForcedOut(t *testing.T, lease *quorum.Lease) {
	t.Helper()
	if lost := (*quorum.LostError)(nil); !errors.As(lease.Err(), &lost) || lost.Reason != quorum.LostForced {
		t.Errorf("the lease has the error %v, want LostForced", lease.Err())
	}
}

func MustMarshal(t *testing.T, lease *quorum.Lease) []byte {
	t.Helper()
	data, err := lease.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// MustReusable acquires "k" as the CLI does for a handle, so the marshaled lease has no transfer lock.
func MustReusable(t *testing.T, l *quorum.Locker, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(leasedata.Reusable(t.Context()), "k", options...)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func MustResume(t *testing.T, l *quorum.Locker, data []byte) *quorum.Lease {
	t.Helper()
	lease, err := l.Resume(t.Context(), data)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// Goroutines counts stacks. runtime.NumGoroutine may also count goroutines that have ended,
// while the runtime moves them between its lists.
func Goroutines() int {
	stacks := make([]byte, 4<<20)
	return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "\ngoroutine ") + 1
}

// Releaser is a lease or a slot.
type Releaser interface{ Release(context.Context) error }

// AcquireFunc waits for a lock or a slot on behalf of one client.
type AcquireFunc func(context.Context) (Releaser, error)

func MustSlots(tb testing.TB, l *quorum.Locker, n int) *quorum.Slots {
	tb.Helper()
	slots, err := l.Slots("pool", n)
	if err != nil {
		tb.Fatal(err)
	}
	return slots
}

// CheckSurvivesOutage fails the test if the lease ends while the stores are down for longer than its TTL.
func (b *Bed) CheckSurvivesOutage(lease *quorum.Lease, stores ...int) {
	b.T.Helper()
	b.Inject(storetest.Always(RefuseConnection), stores...)
	time.Sleep(30 * time.Second)
	if err := lease.Err(); err != nil {
		b.T.Error(err)
	}
	b.Heal(stores...)
}

// Must acquires a lock, or fails the test.
func Must(t *testing.T, l *quorum.Locker, key string, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), key, options...)
	if err != nil {
		t.Fatalf("acquire %q: %v", key, err)
	}
	return lease
}

// AcquireAbove acquires and releases a key, and returns its token, which must be above last.
func (b *Bed) AcquireAbove(l *quorum.Locker, key string, last int64) int64 {
	b.T.Helper()
	lease := Must(b.T, l, key)
	if lease.Token() <= last {
		b.T.Errorf("token %d after %d", lease.Token(), last)
	}
	if err := lease.Release(b.T.Context()); err != nil {
		b.T.Error(err)
	}
	b.Settle()
	return lease.Token()
}

// WarmUp gives a Locker latency estimates for its stores.
func WarmUp(t *testing.T, locks *quorum.Locker, key string) {
	for range 5 {
		_ = locks.Do(t.Context(), key, func(context.Context, *quorum.Lease) error { return nil })
	}
	time.Sleep(2 * time.Second)
}
