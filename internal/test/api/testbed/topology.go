package testbed

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// Nodes is the number of stores in a zone.
const Nodes = 3

// InNestedBubble runs f with a set of three zones, each a set of three stores. Zone z has the
// stores 3z to 3z+2 of the bed.
func InNestedBubble(t *testing.T, f func(t *testing.T, b *Bed), options ...memstore.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &Bed{T: t}
		var zones []quorum.Store
		for z := range 3 {
			var members []quorum.Store
			for n := range Nodes {
				m := memstore.New(fmt.Sprintf("%c%d", 'a'+z, n), append(options, memstore.WithClock(clock.Go()))...)
				sp := storetest.Spoil(m)
				t.Cleanup(sp.Close)
				b.Memory, b.Spoil, members = append(b.Memory, m), append(b.Spoil, sp), append(members, sp)
			}
			zones = append(zones, MustCombine(t, quorum.Consensus(), members...))
		}
		b.Set = MustCombine(t, quorum.Consensus(), zones...)
		f(t, b)
	})
}

// QueryOrder returns the order in which the stores are queried for a key.
func (b *Bed) QueryOrder(key string) []int { return QueryOrderOf(b.Set, key) }

// Request returns a request of the bed's set, with the default MaxTTL.
func (b *Bed) Request(key string) quorum.Request {
	return quorum.Request{
		Key: key, MaxTTL: time.Minute, Set: FingerprintOf(b.Set, time.Minute), TTL: time.Second, Limit: time.Second,
	}
}

// shapeOf rebuilds the structure of a set from its public description. It supports the strategies
// that do not depend on the order of the members. Only the result's hashes are meaningful.
func shapeOf(set *quorum.CombinedStore) *topology.Set {
	var members []topology.Member
	for _, m := range set.Members() {
		member := topology.Member{Name: m.Name()}
		if inner, ok := quorum.As[*quorum.CombinedStore](m); ok {
			member.Set = shapeOf(inner)
		}
		members = append(members, member)
	}
	strategy, _, _ := strings.Cut(set.Name(), "{")
	all := func(votes core.Mask) bool { return votes.Len() == len(members) }
	shape, err := topology.New(topology.Strategy{Stringer: UserStrategy{Text: strategy}, Met: all}, members)
	if err != nil {
		panic(err)
	}
	return shape
}

// FingerprintOf returns the fingerprint that the clients of a set send.
func FingerprintOf(set *quorum.CombinedStore, maxTTL time.Duration) quorum.Fingerprint {
	return quorum.Fingerprint(shapeOf(set).Fingerprint(maxTTL))
}

// QueryOrderOf returns the order in which a set queries its members for a key.
func QueryOrderOf(set *quorum.CombinedStore, key string) []int {
	ranking, order := shapeOf(set).Ranking(key), make([]int, len(set.Members()))
	for n := range order {
		order[n] = ranking.At(n)
	}
	return order
}
