package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/multilock"
)

// x and y expire at different times, so each attempt finds one of them held and takes the other.
func TestRepeatedAcquireAllGetsTheKeysOfACrashedHolder(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		crashed, l := b.locker(), b.locker()
		must(t, crashed, "y", quorum.NoRenew())
		time.Sleep(5 * time.Second)
		must(t, crashed, "x", quorum.NoRenew())
		b.addLatency()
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
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.crashHolding("w")
		x, l, keys := must(t, b.locker(), "x"), b.locker(), []string{"w", "x"}
		for range 50 {
			if _, err := l.AcquireAll(t.Context(), keys, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
				t.Fatalf("AcquireAll = %v, want ErrHeld", err)
			}
			b.settle()
		}
		b.checkEmpty("w")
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
			b.settle()
		}
	})
}

// Each attempt of quorum run --also has a new Locker.
func TestOnlyCallOfAProcessReleasesTheKeyOfACrashedHolder(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.crashHolding("w")
		must(t, b.locker(), "x")
		if _, err := b.locker().AcquireAll(multilock.OnlyCall(t.Context()), []string{"w", "x"}, quorum.Wait(0)); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("AcquireAll = %v, want ErrHeld", err)
		}
		b.settle()
		b.checkEmpty("w")
	})
}
