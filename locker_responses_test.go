package quorum

import (
	"context"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/engine/waiters"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// wakeSequence is a Watcher that reports its elements and returns.
type wakeSequence []WakeKind

func (s wakeSequence) Watch(_ context.Context, _ Request, tell func(Wake)) error {
	for _, kind := range s {
		tell(Wake{Kind: kind})
	}
	return nil
}

func TestChangeEndsOnlyAnUnstartedWatchOfAStoreThatChecksNotifications(t *testing.T) {
	for checks, want := range map[bool][]core.WakeKind{
		true:  {core.WakeEnded, core.WakeStarted, core.WakeChanged},
		false: {core.WakeChanged, core.WakeStarted, core.WakeChanged},
	} {
		watch := watchFunc(wakeSequence{WakeChanged, WakeStarted, WakeChanged}, Request{}, checks)
		for range 2 { // each call is a new watch
			var got []core.WakeKind
			err := watch(t.Context(), "k", func(e waiters.Event) { got = append(got, e.Kind) })
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("checksNotifications = %v: got %v, %v, want %v", checks, got, err, want)
			}
		}
	}
}
