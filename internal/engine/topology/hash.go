package topology

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file computes what all clients of a set must agree on without communicating. For example, one client lists the
// stores a, b and c, and another lists c, b and a. Both must send the same fingerprint, which the stores compare to
// reject a misconfigured client. Both must also query the stores in the same order for a key, so that concurrent attempts
// meet at the same store.

// Fingerprint returns a hash of the members, the strategies and MaxTTL. It omits failure domains,
// which affect validation but not mutual exclusion. A strategy that counts by domain includes the
// domains in its string.
func (s *Set) Fingerprint(maxTTL time.Duration) uint64 { return fingerprintOf(s.Describe(), maxTTL) }

// JointFingerprint is like Fingerprint for the joint set of a membership change. It covers both
// MaxTTLs, because the shorter one limits the leases.
func (s *Set) JointFingerprint(longer, shorter time.Duration) uint64 {
	if longer == shorter {
		return s.Fingerprint(longer)
	}
	return fingerprintOf(fmt.Sprintf("%s\nttl limit %d", s.Describe(), shorter), longer)
}

func fingerprintOf(set string, maxTTL time.Duration) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "quorum set v1\n%s\nmax ttl %d", set, maxTTL))
	return binary.BigEndian.Uint64(sum[:])
}

// Describe returns the members and strategies, those of nested sets included. It
// depends on the order of the members only if the strategy does.
func (s *Set) Describe() string {
	var parts []string
	for _, m := range s.Members {
		if m.Set != nil {
			parts = append(parts, m.Set.Describe())
		} else {
			parts = append(parts, fmt.Sprintf("%q", m.Name))
		}
	}
	return s.describe(s.strategy, parts)
}

// describe is like Describe for the given strategy and descriptions of members, which it may reorder.
func (s *Set) describe(strategy string, parts []string) string {
	if !s.ordered {
		slices.Sort(parts)
	}
	return strategy + "(" + strings.Join(parts, " ") + ")"
}

// Ranking returns the order in which members are queried for a key, sorted by cost and then by a
// hash of the key and the member name. The order is the same on all clients, however they list the
// stores, and varies by key to spread the load over stores of the same cost.
func (s *Set) Ranking(key string) core.Ranking {
	var weight [core.MaxMembers]uint64
	var buf [core.MaxMembers]int // avoids a heap allocation
	order := buf[:len(s.Members)]
	for i, m := range s.Members {
		weight[i], order[i] = Rank(key, m.Name), i
	}
	slices.SortFunc(order, func(a, b int) int {
		x, y := &s.Members[a], &s.Members[b]
		return cmp.Or(cmp.Compare(x.Cost, y.Cost), cmp.Compare(weight[a], weight[b]), strings.Compare(x.Name, y.Name))
	})
	return core.RankingOf(order...)
}

// Preferred returns the members that only a costlier one can replace in a quorum.
func (s *Set) Preferred() core.Mask {
	return core.MaskWhere(len(s.Members), func(i int) bool {
		asCheap := core.MaskOf(s.Members, func(m Member) bool { return m.Cost <= s.Members[i].Cost })
		return !s.Rule.Met(asCheap.Without(i)) && s.Rule.Met(core.Full(len(s.Members)).Without(i))
	})
}

// Rank returns the hash by which [Set.Ranking] sorts a member.
func Rank(key, member string) uint64 { return hash(hash(fnvOffset, key)*fnvPrime, member) }

// Constants of 64-bit FNV-1a (Fowler, Noll, Vo 1991); hash/fnv would allocate. All clients
// must compute the same hash so that they query the stores in the same order.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func hash(h uint64, text string) uint64 {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * fnvPrime
	}
	return h
}
