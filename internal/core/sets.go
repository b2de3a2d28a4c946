package core

import (
	"fmt"
	"slices"
)

// Sets holds the fingerprints of the sets that a store serves: none before its first request,
// normally one, and two during a membership change.
type Sets struct {
	N  uint8
	Of [2]uint64 // the fingerprints: the first N are in ascending order, and the rest are 0
}

// SetsOf returns the Sets with the given fingerprints. At most two may differ.
func SetsOf(fingerprints ...uint64) Sets {
	var s Sets
	for _, p := range fingerprints {
		if s.Has(p) {
			continue
		}
		s.Of[s.N] = p
		s.N++
	}
	if s.N == 2 && s.Of[0] > s.Of[1] {
		s.Of[0], s.Of[1] = s.Of[1], s.Of[0]
	}
	return s
}

// Has reports whether s contains the fingerprint set.
func (s Sets) Has(set uint64) bool {
	return (s.N > 0 && s.Of[0] == set) || (s.N > 1 && s.Of[1] == set)
}

// ServeRequest is the body of a Serve request, which switches a store from From to To.
type ServeRequest struct {
	From, To Sets
}

// String describes the sets for messages.
func (s Sets) String() string {
	switch s.N {
	case 0:
		return "no set"
	case 1:
		return fmt.Sprintf("the set %016x", s.Of[0])
	}
	return fmt.Sprintf("the sets %016x and %016x", s.Of[0], s.Of[1])
}

// A store that is down during a membership change still serves the old set when it returns.
// Clients of the current set then update it; see [CatchUp]. After the last stage of a change, only
// the other stores can confirm that it belongs to their set.

// incomplete returns the sets that stores serve after a change that some member missed: the set
// itself and a derived marker that no client uses. The marker records that the missing member's
// configuration is outdated.
func incomplete(set uint64) Sets { return SetsOf(set, ^set) }

// A stamp is a marker that a store serves together with a joint set, and that no client uses. See
// set_change_rules.go for its purpose. The zero stamp means that there is none.
type stamp uint32

const (
	stampCommitted stamp = 1 // the store has committed to opening the new set; the other bits are a nonce

	// stampTag is the difference between a joint set and its marker, apart from the stamp.
	stampTag uint64 = 0x55555555 << 32
)

// stamped returns the sets that a store with a stamp serves.
func stamped(joint uint64, s stamp) Sets { return SetsOf(joint, joint^stampTag^uint64(s)) }

// stamp returns the stamp of a store that serves s.
func (s Sets) stamp() stamp {
	if bits := s.Of[0] ^ s.Of[1] ^ stampTag; s.N == 2 && bits>>32 == 0 {
		return stamp(bits)
	}
	return 0
}

func (s stamp) nonce() stamp { return s &^ stampCommitted }

// Committed reports whether a store that serves s has committed to opening the new set of a change.
func (s Sets) Committed() bool { return s.stamp()&stampCommitted != 0 }

// servesOnly reports whether a store that serves s accepts only clients of set, with or without a stamp.
func (s Sets) servesOnly(set uint64) bool { return s.Has(set) && (s.N == 1 || s.stamp() != 0) }

// Abandoned returns the fingerprint under which an abandoned joint set is recorded as retired. It
// differs from that of a completed change, because the same change may be started again.
func Abandoned(joint uint64) uint64 { return ^joint }

// Readmitting returns the fingerprint that a store serves on its way from a retired set to set. The
// store may have lost its data and been recovered by an outdated client, with another MaxTTL and
// without a quorum. It is therefore quarantined again while it rejects all clients.
func Readmitting(set uint64) uint64 { return set ^ 0x3333333333333333 }

// Member is a store's response to a query for the sets that it serves.
type Member struct {
	Responded bool
	Sets      Sets
	// Retired reports that the store records the set that [SetChangeConfig.RetiredSet] names as
	// retired. A change records that when it has opened the new set. For a set that may be left
	// over from the previous change, the record of another old store also counts.
	Retired bool
}

// CatchUp returns the updates for members that missed a membership change. The orders for other
// members are zero. before and now are two readings, the second started after the first finished.
// met is the rule of the set whose fingerprint is set. from is the old set's fingerprint for a
// joint client, and 0 otherwise. obsolete holds those of the [Strays] that serve a set which the
// others record as retired.
//
// The updates are safe because a quorum serves the client's set. A joint client makes a store that
// served the old set serve both, as the change would have, unless the new set may be open. After a
// change, a store switches from an older set, whose clients have had no quorum since the new set was
// opened. It does so by way of [Readmitting]. The set's tokens are known to a quorum without this
// store, and therefore to a member of every quorum that includes it.
//
// With a single reading, the store could be ahead rather than behind: it could have been read
// last, after the next change had moved all stores. That change moves a quorum before any store
// leaves the set, so a second reading shows no quorum that still has the previous change's marker.
func CatchUp(met func(Set) bool, set, from uint64, before, now []Member, obsolete Set) []ServeRequest {
	orders := make([]ServeRequest, len(now))
	var present, incompletes, late Set
	for i, m := range now {
		if m.Responded && m.Sets.Has(set) {
			present = present.With(i)
		} else if m.Responded && m.Sets.N > 0 && before[i] == m {
			late = late.With(i)
		}
		if m.Sets == incomplete(set) {
			incompletes = incompletes.With(i)
		}
	}
	opened := slices.ContainsFunc(now, func(m Member) bool {
		leftOldSet := m.Sets.Has(set) && !m.Sets.Has(from)
		return leftOldSet && (!m.Sets.servesOnly(set) || m.Sets.Committed())
	})
	for i, m := range now {
		servesOld := from != 0 && (m.Sets == SetsOf(from) || m.Sets == incomplete(from))
		mayJoin := servesOld && !opened
		switch {
		case late.Has(i) && (obsolete.Has(i) || met(incompletes)):
			orders[i] = ServeRequest{m.Sets, SetsOf(Readmitting(set))}
		case late.Has(i) && mayJoin && met(present):
			orders[i] = ServeRequest{m.Sets, SetsOf(from, set)}
		case incompletes.Has(i) && present == Full(len(now)):
			orders[i] = ServeRequest{m.Sets, SetsOf(set)} // all members have caught up
		}
	}
	return orders
}

// Strays returns the members that do not serve a client's set although no later change can have
// moved them, such as an empty store that an outdated client used first. met is the rule of the set,
// and change is nil unless it is a joint set.
//
// A later change moves a quorum to its own joint set before any store leaves this set. That has not
// happened if the stores that serve this set, and no later one, intersect every quorum.
func Strays(met func(Set) bool, set uint64, change *SetChangeConfig, members []Member) Set {
	var unmoved, strays Set
	for i, m := range members {
		switch {
		case m.Sets == SetsOf(set), m.Sets == incomplete(set), change != nil && m.Sets.Has(set):
			unmoved = unmoved.With(i)
		case m.Sets.Has(set), change != nil && (m.Sets.Has(change.From) || m.Sets.Has(change.To)):
			// The store may be in a later change, or at another stage of this one.
		case m.Sets.N > 0:
			strays = strays.With(i)
		}
	}
	rest := Full(len(members)) &^ unmoved
	if met(rest) {
		return 0
	}
	if change != nil && (change.Old.Met(rest) || change.New.Met(rest)) {
		return 0
	}
	return strays
}
