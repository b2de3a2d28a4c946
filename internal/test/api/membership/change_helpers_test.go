package membership_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

var thirdStores = testbed.Layout{Stores: []int{6, 7, 8}}

// beginUnbounded brings a change of MaxTTL on all stores to ChangeJoining, with the joint
// fingerprint that omits the shorter MaxTTL.
func beginUnbounded(b *testbed.Bed, t *testing.T) {
	set, err := quorum.Joint(b.Set, b.Set)
	if err != nil {
		t.Fatal(err)
	}
	old := serves(t, b, 0)
	for _, s := range b.Memory {
		if err := s.Serve(t.Context(), b.Request(""), old, append(slices.Clone(old), testbed.FingerprintOf(set, 15*time.Second))); err != nil {
			t.Fatal(err)
		}
	}
}
