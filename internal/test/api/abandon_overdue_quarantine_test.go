package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Stores 3 and 4 record the opening. Store 3 loses it and recovers, and then store 4 loses it.
// A short-lived client starts the quarantine of store 4, and no client remains to end it.
func TestAbandonDoesNotTrustARecoveredStoreAlongsideAnOverdueQuarantine(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeJoined)
		recoverStores := func() {
			joint, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
			if err != nil {
				t.Fatal(err)
			}
			for range 60 {
				_, _ = joint.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce), quorum.NoRenew(), quorum.TTL(time.Second))
				time.Sleep(time.Second)
			}
			_ = joint.Close(t.Context())
		}
		r.without(2, 5).change(quorum.ChangeOpened)
		b.memory[0].Restart(false)
		recoverStores()
		early := b.lockerFor(r.new)
		holder := must(t, early, "k")
		if err := holder.SetValue(t.Context(), "written after the opening"); err != nil {
			t.Fatal(err)
		}
		_ = early.Close(t.Context())
		b.memory[3].Restart(false)
		recoverStores()
		b.memory[4].Restart(false)
		brief, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = brief.TryAcquire(t.Context(), "brief", quorum.AskOrder(quorum.AllAtOnce), quorum.NoRenew())
		b.settle()
		_ = brief.Close(t.Context())
		if len(serves(t, b, 4)) == 0 {
			t.Fatal("store 4 is still empty")
		}
		isolated := r.without(1)
		if _, err := isolated.attempt(quorum.ChangeOld, 3*time.Minute); err == nil {
			next := must(t, isolated.lockerFor(r.old), "k", quorum.Wait(time.Minute))
			if value, err := next.Value(t.Context()); err == nil && value != "written after the opening" || next.Token() <= holder.Token() {
				t.Errorf("an opened change was abandoned; value = %q, token %d after %d", value, next.Token(), holder.Token())
			}
			return
		}
		r.change(quorum.ChangeDone)
		if value, err := must(t, b.lockerFor(r.new), "k", quorum.Wait(time.Minute)).Value(t.Context()); value != "written after the opening" {
			t.Errorf("after the change was completed, Value = %q, %v", value, err)
		}
	})
}
