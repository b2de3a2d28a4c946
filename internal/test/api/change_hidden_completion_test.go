package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Store 2 stops serving the old set but misses the commit, so only store 0 could accept the old set.
func TestRepeatedChangeKeepsACompletedChangeWhoseCommitWasPartlyLost(t *testing.T) {
	for name, repeated := range map[string]bool{"not repeated": false, "repeated": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				r := rollout{b, threeStores, layout{stores: []int{0, 3, 4}}}
				b.useOnce(r.old)
				r.advance(0, quorum.ChangeJoined)
				r.without(2, 4).change(quorum.ChangeDone)
				holder := must(t, r.without(4).lockerFor(r.new), "k", quorum.NoRenew())
				if err := holder.SetValue(t.Context(), "written after the change"); err != nil {
					t.Fatal(err)
				}
				b.settle()
				b.memory[0].Restart(false)
				if repeated {
					_, _ = r.attempt(quorum.ChangeDone, 2*time.Second) // interrupted
				}
				if _, err := r.attempt(quorum.ChangeOld, 2*time.Second); err != nil {
					return
				}
				t.Error("a completed change was abandoned")
				other := must(t, b.lockerFor(r.old), "k", quorum.Wait(time.Second))
				if holder.Err() == nil {
					t.Errorf("two holders; the first is valid for %v", holder.Remaining())
				}
				if other.Token() <= holder.Token() {
					t.Errorf("token %d after %d", other.Token(), holder.Token())
				}
				if value, err := other.Value(t.Context()); err == nil && value != "written after the change" {
					t.Errorf("value = %q", value)
				}
			})
		})
	}
}
