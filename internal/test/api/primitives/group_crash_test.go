package primitives_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/multilock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// x and y expire at different times, so each attempt finds one of them held and takes the other.
func TestRepeatedAcquireAllGetsTheKeysOfACrashedHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		crashed, l := b.Locker(), b.Locker()
		testbed.Must(t, crashed, "y", quorum.NoRenew())
		time.Sleep(5 * time.Second)
		testbed.Must(t, crashed, "x", quorum.NoRenew())
		b.AddLatency()
		for range 300 {
			time.Sleep(time.Second)
			group, err := l.AcquireAll(t.Context(), []string{"w", "x", "y"}, quorum.Wait(0))
			if errors.Is(err, quorum.ErrHeld) {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, lease := range group.Leases()[1:] {
				if got := lease.Previous(); got != quorum.PreviousExpired {
					t.Errorf("Previous of %s = %v, want PreviousExpired", lease.Key(), got)
				}
			}
			return
		}
		t.Error("every attempt has failed, although no client holds any of the keys")
	})
}

func TestRepeatedAcquireAllDoesNotKeepTheKeyOfACrashedHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		crashHolding(b, "w")
		x, l, keys := testbed.Must(t, b.Locker(), "x"), b.Locker(), []string{"w", "x"}
		for range 50 {
			if _, err := l.AcquireAll(t.Context(), keys, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
				t.Fatalf("AcquireAll = %v, want ErrHeld", err)
			}
			b.Settle()
		}
		b.CheckEmpty("w")
		if err := x.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, want := range []quorum.Previous{quorum.PreviousExpired, quorum.PreviousReleased} {
			group, err := l.AcquireAll(t.Context(), keys)
			if err != nil {
				t.Fatal(err)
			}
			if got := group.Leases()[0].Previous(); got != want {
				t.Errorf("Previous = %v, want %v", got, want)
			}
			if err := group.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			b.Settle()
		}
	})
}

// Each attempt of quorum run --also has a new Locker.
func TestOnlyCallOfAProcessReleasesTheKeyOfACrashedHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		crashHolding(b, "w")
		testbed.Must(t, b.Locker(), "x")
		if _, err := b.Locker().AcquireAll(multilock.OnlyCall(t.Context()), []string{"w", "x"}, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("AcquireAll = %v, want ErrHeld", err)
		}
		b.Settle()
		b.CheckEmpty("w")
	})
}
