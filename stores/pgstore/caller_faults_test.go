//go:build linux

package pgstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
)

// fullSemaphore returns a semaphore behind a proxy, and the leases with which another client holds its slots.
func fullSemaphore(t *testing.T, schema string, n int) (_ *quorum.Slots, _ *testserver.Proxy, held []*quorum.Lease) {
	dsn, proxy := shared(t).URL()+"&name=a&schema="+schema, testserver.NewProxy(t, shared(t).Addr)
	holder := opened(t, dsn)
	if err := holder.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		lease, err := holder.Acquire(t.Context(), fmt.Sprint("k#", i+1), quorum.TTL(30*time.Second), quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, lease)
	}
	slots, err := opened(t, strings.Replace(dsn, shared(t).Addr, proxy.Addr, 1)).Slots("k", n)
	if err != nil {
		t.Fatal(err)
	}
	return slots, proxy, held
}

func TestDistantServerIsNotAnOutageForASemaphore(t *testing.T) {
	t.Parallel()
	slots, proxy, _ := fullSemaphore(t, newSchema(), 20)
	for _, roundTrip := range []time.Duration{10 * time.Millisecond, 400 * time.Millisecond} { // the first call connects
		proxy.Delay(roundTrip / 2)
		if _, err := slots.TryAcquire(t.Context()); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("round trip of %v: TryAcquire = %v, want ErrHeld", roundTrip, err)
		}
	}
}

func TestLockedRowDoesNotDelayTheHandoverOfAnotherSlot(t *testing.T) {
	t.Parallel()
	schema := newSchema()
	slots, _, held := fullSemaphore(t, schema, 20)
	acquired := make(chan error, 1)
	go func() {
		_, err := slots.Acquire(t.Context(), quorum.Wait(20*time.Second))
		acquired <- err
	}()
	time.Sleep(2 * time.Second)
	holdLocks(t, pool(t, shared(t).URL()), "select from "+schema+".lock where name = 'k#3' for update")
	time.Sleep(6 * time.Second)
	if err := held[0].Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	released := time.Now()
	err := <-acquired
	if took := time.Since(released); err != nil || took > 150*time.Millisecond {
		t.Errorf("Acquire = %v, %v after the release of a slot whose row is not locked", err, took)
	}
}
