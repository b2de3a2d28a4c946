//go:build unix

package acceptance

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// DeadWaiters tests that crashed waiters do not block the queue for long.
type DeadWaiters struct {
	Dead int // number of processes at the head of the queue that are killed
	DSNs []string
	// Open opens the set in each process.
	Open func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error)
	// Queued returns the number of waiters for "job" in one store's queue.
	Queued func() int
}

// waitLimit bounds the wait behind crashed waiters. The TTL is three times as long,
// so a waiter that only proceeds when a vote expires exceeds it.
const waitLimit = 40 * time.Second

// Run fills a queue and sends SIGKILL to the processes at its head. The remaining waiters must
// acquire the lock in order and leave the queue empty. The calling test may only start servers;
// see [Soak.Run].
func (d DeadWaiters) Run(t *testing.T) {
	if Worker() {
		_, _ = d.locker(t).Acquire(t.Context(), "job") // until it is killed
		return
	}
	first := d.locker(t)
	Initialize(t, first)
	holder := Acquire(t, first, "job")
	awaitQueued := func(n int) {
		t.Helper()
		Poll(t, time.Minute, "the expected queue length", func() bool { return d.Queued() == n })
	}
	dead := d.startProcesses(t, awaitQueued)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var all sync.WaitGroup
	var mu sync.Mutex
	var order []int
	for i := range 2 {
		next := d.locker(t)
		all.Go(func() {
			lease, err := next.Acquire(ctx, "job")
			if err != nil {
				t.Errorf("acquire behind crashed waiters: %v", err)
				return
			}
			if lease.Previous() != quorum.PreviousReleased {
				t.Errorf("waiter %d: Previous() = %v, want released", i, lease.Previous())
			}
			mu.Lock()
			order = append(order, i)
			mu.Unlock()
			_ = lease.Release(context.WithoutCancel(ctx))
		})
		awaitQueued(d.Dead + i + 1)
	}
	for _, cmd := range dead {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	limit := time.AfterFunc(waitLimit, cancel) // ends immediately
	defer limit.Stop()
	if err := holder.Release(t.Context()); err != nil {
		t.Error(err)
	}
	all.Wait()
	if !slices.Equal(order, []int{0, 1}) {
		t.Errorf("the surviving waiters acquired the lock in the order %v, want [0 1]", order)
	}
	awaitQueued(0)
}

func (d DeadWaiters) locker(t *testing.T) *quorum.Locker {
	t.Helper()
	dsns := d.DSNs
	if Worker() {
		dsns = strings.Fields(os.Getenv(soakDSNs))
	}
	set, err := d.Open(t.Context(), dsns)
	if err != nil {
		t.Fatal(err)
	}
	return Locker(t, set, quorum.TTL(3*waitLimit), quorum.MaxTTL(3*waitLimit), quorum.CallLimit(15*time.Second))
}

// startProcesses starts the processes that will be killed, each once the one before it is in
// the queue.
func (d DeadWaiters) startProcesses(t *testing.T, awaitQueued func(n int)) (all []*exec.Cmd) {
	t.Helper()
	for i := range d.Dead {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), soakDSNs+"="+strings.Join(d.DSNs, " "))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		all = append(all, cmd)
		awaitQueued(i + 1)
	}
	return all
}

// LossyWatch is a store whose notifications can be dropped.
type LossyWatch struct {
	quorum.Store
	Drop     atomic.Bool // drop all further notifications
	notified atomic.Bool // the store has sent a notification
}

// Unwrap lets [quorum.As] find the store's optional interfaces.
func (l *LossyWatch) Unwrap() quorum.Store { return l.Store }

// Watch implements [quorum.Watcher].
func (l *LossyWatch) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	w, ok := quorum.As[quorum.Watcher](l.Store)
	if !ok {
		return errors.ErrUnsupported
	}
	return w.Watch(ctx, r, func(w quorum.Wake) {
		l.notified.Store(true)
		if !l.Drop.Load() {
			notify(w)
		}
	})
}

// LostWake tests that a waiter acquires the lock even if its notification is lost. lose must drop
// the notifications of watch. The waiter then polls, no later than when the holder's vote would
// have expired.
func LostWake(t *testing.T, holder, waiter *quorum.Locker, watch *LossyWatch, queued func() int, lose func()) {
	t.Helper()
	const ttl = 8 * time.Second
	Initialize(t, holder)
	lease := Acquire(t, holder, "job", quorum.TTL(ttl))
	got := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), awaitLimit)
	defer cancel()
	go func() { // ends with the wait
		lease, err := waiter.Acquire(ctx, "job")
		if err == nil {
			err = lease.Release(context.WithoutCancel(ctx))
		}
		got <- err
	}()
	Poll(t, time.Minute, "a queued waiter with an established watch", func() bool { return watch.notified.Load() && queued() == 1 })
	lose()
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	start := time.Now()
	select {
	case err := <-got:
		if err != nil {
			t.Error(err)
		}
		t.Logf("the waiter acquired the lock %v after the release", time.Since(start))
	case <-time.After(ttl + waitLimit):
		t.Errorf("the waiter did not acquire the lock within %v of a release whose notification was lost", ttl+waitLimit)
	}
	cancel()
	Poll(t, time.Minute, "an empty queue", func() bool { return queued() == 0 })
}

// Readers tests that continuous readers on four clients do not starve a writer, which waits only
// for earlier readers.
func Readers(t *testing.T, open func() *quorum.CombinedStore) {
	t.Helper()
	locker := func() *quorum.Locker {
		return Locker(t, open(), longTimeouts...)
	}
	writer := locker()
	Initialize(t, writer)
	const readers, writes = 4, 20
	var reads atomic.Int64
	var all sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	for range readers {
		l := locker()
		all.Go(func() {
			for ctx.Err() == nil {
				lease, err := l.Acquire(ctx, "job", quorum.Shared())
				if err == nil {
					reads.Add(1)
					_ = lease.Release(context.WithoutCancel(ctx))
				}
			}
		})
	}
	defer all.Wait()
	defer cancel()
	Poll(t, time.Minute, "readers", func() bool { return reads.Load() > 20 })
	for range writes {
		from := reads.Load()
		lease, err := writer.Acquire(ctx, "job")
		if err != nil {
			t.Fatal(err)
		}
		if n := reads.Load() - from; n > 20*readers {
			t.Errorf("%d readers overtook a waiting writer", n)
		}
		if err := lease.Release(ctx); err != nil {
			t.Error(err)
		}
	}
}
