package recovery_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// These tests show why a Locker tracks each release from its start, and not only after a failure.

func TestSingleAttemptThatOvertakesAReleaseOfItsLockerSucceeds(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		lease := b.Take(locks, "k")
		for _, s := range b.Spoil {
			s.Set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Latency(3*time.Millisecond)),
				storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Latency(2*time.Millisecond)))
		}
		var release sync.WaitGroup
		defer release.Wait()
		release.Go(func() { _ = lease.Release(t.Context()) }) // exits when the stores have responded
		synctest.Wait()
		if _, err := locks.TryAcquire(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	})
}

func TestSingleAttemptWaitsForTheRollbackOfACanceledGroup(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		locks := b.Locker()
		b.Take(b.Locker(), "b")
		for _, s := range b.Spoil {
			s.Set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Latency(800*time.Millisecond)))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := locks.AcquireAll(ctx, []string{"a", "b"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("AcquireAll = %v, want a timeout", err)
		}
		if b.StoresHolding("a") < 2 {
			t.Fatal("the rollback has already freed the key")
		}
		if _, err := locks.TryAcquire(t.Context(), "a"); err != nil {
			t.Error(err)
		}
	})
}
