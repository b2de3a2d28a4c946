package locks_test

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// clusterWide makes the bed's stores report that they arbitrate between machines.
func clusterWide(t *testing.T, b *testbed.Bed) {
	for _, s := range b.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
	}
	members := make([]quorum.Store, len(b.Spoil))
	for i, s := range b.Spoil {
		members[i] = s
	}
	set := testbed.MustCombine(t, quorum.Consensus(), members...)
	b.Set = set
}
