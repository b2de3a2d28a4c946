package api_test

import (
	"fmt"
	"testing"
	"time"
)

// One store has missed a release, and a waiter has crashed or is about to withdraw.
func TestLeftoverVoteBesideAnUnusedTurnIsNoHolder(t *testing.T) {
	for missed := range 3 {
		t.Run(fmt.Sprint("store ", missed), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.holdAsContender("k", 10*time.Second, missed)
				b.leaveQueueEntries("k", 1)
				if handled, err := deliverOrDrop(t.Context(), b.locker(), "k"); !handled && err == nil {
					t.Error("the message was dropped although the lock is free")
				}
			})
		})
	}
}
