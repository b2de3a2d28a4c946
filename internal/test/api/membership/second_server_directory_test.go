package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/filestore"
)

// A file store in a new directory votes without a quarantine.
func TestMistypedDirectoryAdmitsNoSecondHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		client := func(dirs ...string) *quorum.Locker {
			var members []quorum.Store
			for i, dir := range dirs {
				s, err := filestore.New(string(rune('a'+i)), dir+"/locks", filestore.WithClock(clock.Go()))
				if err != nil {
					t.Fatal(err)
				}
				members = append(members, s)
			}
			return b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), members...))
		}
		right := client(dirs...)
		b.AcquireAbove(right, "warm", 0)
		requireOneHolder(t, 20*time.Second, time.Second, right, client(dirs[0], dirs[1], t.TempDir()))
	})
}
