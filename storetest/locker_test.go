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

// A server that tests share is emptied between them.
func TestNewLockerInitializesWipedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		store := memstore.New("a", memstore.Forgetful())
		for range 2 {
			locks := storetest.NewLocker(t, store)
			if _, err := locks.TryAcquire(t.Context(), "k"); err != nil {
				t.Error(err)
			}
			store.Restart(false)
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("acquiring took %v, want no wait", waited)
		}
	})
}

func TestNewLockerAndMemstoreFollowTheClockOfABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := storetest.NewLocker(t, memstore.New("test"))
		if _, err := locks.Acquire(t.Context(), "k", quorum.NoRenew()); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		_, err := locks.Acquire(t.Context(), "k", quorum.Wait(3*time.Second))
		if waited := time.Since(began); !errors.Is(err, quorum.ErrHeld) || waited != 3*time.Second {
			t.Errorf("Wait(3s) returned %v after %v", err, waited)
		}
		if _, err := locks.Acquire(t.Context(), "k", quorum.Wait(time.Minute)); err != nil {
			t.Errorf("acquisition after the TTL: %v", err)
		}
	})
}

// bank pays invoices, which takes one second each.
type bank struct {
	mu   sync.Mutex
	paid [30]int // the number of payments by invoice
}

func (b *bank) pay(invoice int) {
	time.Sleep(time.Second)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paid[invoice]++
}

func (b *bank) open() (all []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for invoice, times := range b.paid {
		if times == 0 {
			all = append(all, invoice)
		}
	}
	return all
}

// payAll pays the open invoices. If careful is set, it stops when the lock is lost.
func payAll(ctx context.Context, locks *quorum.Locker, b *bank, careful bool) error {
	return locks.Do(ctx, "payments", func(_ context.Context, lease *quorum.Lease) error {
		for _, invoice := range b.open() {
			if careful && lease.Remaining() < 5*time.Second {
				return errors.New("the lock is not renewed")
			}
			b.pay(invoice)
		}
		return nil
	})
}

// A process that cannot reach two of three servers loses its lock, and another one continues the
// work. A job that ignores the loss pays twice, which the test detects.
func TestProcessesThatLoseTheirLock(t *testing.T) {
	for _, careful := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			servers := storetest.Servers(3)
			first, network := storetest.NewProcess(t, servers)
			second, _ := storetest.NewProcess(t, servers)
			time.AfterFunc(3500*time.Millisecond, func() {
				for _, way := range network[:2] {
					way.Set(storetest.Always(storetest.Hang()))
				}
			})
			var b bank
			var both sync.WaitGroup
			both.Go(func() { _ = payAll(t.Context(), first, &b, careful) })
			time.Sleep(time.Second)
			both.Go(func() { _ = payAll(t.Context(), second, &b, careful) })
			both.Wait()
			var twice int
			for invoice, times := range b.paid {
				if times == 0 {
					t.Errorf("careful %v: invoice %d was not paid", careful, invoice)
				}
				if times > 1 {
					twice++
				}
			}
			if careful != (twice == 0) {
				t.Errorf("careful %v: %d invoices were paid twice", careful, twice)
			}
		})
	}
}
