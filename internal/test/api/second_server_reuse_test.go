package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/filestore"
	"github.com/quorumlock/quorum/storetest"
)

// Two changes move the stores a, b and c to new directories, by way of d, e and f.
func TestChangeToNewDirectoriesWithEarlierNamesKeepsGranting(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		for i, name := range "abcdefabc" {
			s, err := filestore.New(string(name), t.TempDir()+"/locks", filestore.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			b.spoil[i] = storetest.Spoil(s)
			t.Cleanup(b.spoil[i].Close)
		}
		b.useOnce(threeStores)
		for _, r := range []rollout{{b, threeStores, otherStores}, {b, otherStores, thirdStores}} {
			l := r.client()
			for _, stage := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeDone} {
				r.change(stage)
				time.Sleep(2 * time.Second)
				lease, err := l.TryAcquire(t.Context(), "job")
				if err != nil {
					t.Fatalf("at %v on the way to stores %v: %v", stage, r.new.stores, err)
				}
				_ = lease.Release(t.Context())
			}
			closeNow(t, l)
		}
	})
}
