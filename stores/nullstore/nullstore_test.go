package nullstore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/stores/nullstore"
)

func TestNullGrantsEverythingWithIncreasingTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := nullstore.NoLock(quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := locks.Close(context.Background()); err != nil {
				t.Error(err)
			}
		}()
		const grants = 100
		last := int64(0)
		for range grants { // all for one key at one instant, and none is released
			lease, err := locks.TryAcquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			if lease.Token() <= last {
				t.Fatalf("token %d is out of sequence after %d", lease.Token(), last)
			}
			last = lease.Token()
			if err := lease.Extend(t.Context(), time.Minute); err != nil || lease.Token() != last {
				t.Fatalf("Extend = %v with token %d, want the same token", err, lease.Token())
			}
		}
		time.Sleep(grants * time.Second / 223_000) // the documented rate, which is the limit for a new process
		later, err := nullstore.New("another process").Acquire(t.Context(), quorum.Request{Key: "k", TTL: time.Second})
		if err != nil || later.Token <= last {
			t.Errorf("a new process starts at token %d, want more than %d (error %v)", later.Token, last, err)
		}
	})
}

func TestNullChangesItsMode(t *testing.T) {
	locks, err := nullstore.NoLock()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(context.Background()) }()
	reader, err := locks.Acquire(t.Context(), "k", quorum.Shared())
	if err != nil {
		t.Fatal(err)
	}
	writer, err := reader.Promote(t.Context())
	if err != nil || writer.Token() <= reader.Token() {
		t.Fatalf("Promote = %v, want a higher token", err)
	}
	if err := writer.Demote(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestNullIsRejectedWhereExclusionIsRequired(t *testing.T) {
	for name, members := range map[string][]quorum.Store{
		"with memory stores":     {nullstore.New("a"), memstore.New("b"), memstore.New("c")},
		"with other null stores": {nullstore.New("a"), nullstore.New("b"), nullstore.New("c")},
	} {
		if _, err := quorum.Combine(quorum.Consensus(), members...); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := nullstore.NoLock(quorum.Cluster()); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("NoLock with Cluster = %v, want ErrInvalidOption", err)
	}
}

func TestNullHonorsCanceledContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s := nullstore.New("a")
	_, acquire := s.Acquire(ctx, quorum.Request{Key: "k"})
	_, extend := s.Extend(ctx, quorum.Request{Key: "k"})
	for _, err := range []error{acquire, extend, s.Release(ctx, quorum.Request{Key: "k"})} {
		if !errors.Is(err, context.Canceled) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
			t.Errorf("%v", err)
		}
	}
}

func ExampleNoLock() {
	locks, err := nullstore.NoLock()
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	defer func() { _ = locks.Close(ctx) }()
	err = locks.Do(ctx, "report", func(context.Context, *quorum.Lease) error {
		fmt.Println("running without mutual exclusion")
		return nil
	})
	fmt.Println(err)
	// Output:
	// running without mutual exclusion
	// <nil>
}
