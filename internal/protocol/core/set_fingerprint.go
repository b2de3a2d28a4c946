package core

import (
	"fmt"
	"slices"
)

// Clients that disagree on the set of stores could form disjoint quorums. Each request therefore carries a fingerprint,
// which is a hash of the client's set, and a store accepts it only if it serves that set. For example, a store that
// serves {a, b, c} rejects a client that lists {a, d, e}.
//
// A store records at most two fingerprints, and has no other field for a membership change. Further state is therefore
// stored as a derived fingerprint, which no client sends with a lock request. "joint" is the set that clients use between
// the old and the new one. The values are a stored format and must not change.
//
//	Name         Value                     Stored             Written by                Removed by
//	behind flag  ^set                      together with set  the end of a change or    CatchUp, once all
//	                                                          abandon that a store      stores serve set
//	                                                          has missed
//	stamp        joint ^ stampTag ^ stamp  together with      a change, before it       the update that
//	                                       joint              opens the new set or      it precedes
//	                                                          restores the old one
//	readmitting  set ^ readmittingTag      alone              a readmission, before it  the readmission's
//	                                                          quarantines the store     last request
//	abandoned    ^joint                    in the key of a    an abandon                the record's expiry
//	                                       retirement record
const (
	stampTag       Fingerprint = 0x55555555 << 32
	readmittingTag Fingerprint = 0x3333333333333333
)

// Fingerprint identifies a set of stores. It is a hash of their names, the strategy and MaxTTL.
type Fingerprint = uint64

// Fingerprints lists the sets that a store serves: none before its first request, normally one, and two
// during a membership change. The second may instead be a derived fingerprint. Equal lists compare equal.
type Fingerprints struct {
	n  uint8
	of [2]Fingerprint // the first n are in ascending order, and the rest are 0
}

// FingerprintsOf returns the list of the given fingerprints. At most two may differ.
func FingerprintsOf(fingerprints ...Fingerprint) Fingerprints {
	var s Fingerprints
	for _, p := range fingerprints {
		if s.Has(p) {
			continue
		}
		s.of[s.n] = p
		s.n++
	}
	if s.n == 2 && s.of[0] > s.of[1] {
		s.of[0], s.of[1] = s.of[1], s.of[0]
	}
	return s
}

// Len returns the number of fingerprints, including a derived one.
func (s Fingerprints) Len() int { return int(s.n) }

// IsEmpty reports whether s has no fingerprint. A store that serves none binds itself to the set of its next request.
func (s Fingerprints) IsEmpty() bool { return s.n == 0 }

// All returns the fingerprints in ascending order, including a derived one.
func (s Fingerprints) All() []Fingerprint { return s.of[:s.n] }

// Stored returns the fingerprints and their number, as a store's record holds them.
func (s Fingerprints) Stored() ([2]Fingerprint, uint8) { return s.of, s.n }

// Has reports whether s contains set.
func (s Fingerprints) Has(set Fingerprint) bool {
	return (s.n > 0 && s.of[0] == set) || (s.n > 1 && s.of[1] == set)
}

// single returns the fingerprint in s, and whether there is exactly one.
func (s Fingerprints) single() (Fingerprint, bool) { return s.of[0], s.n == 1 }

// other returns the second fingerprint of a pair that contains set.
func (s Fingerprints) other(set Fingerprint) Fingerprint {
	if s.of[0] == set {
		return s.of[1]
	}
	return s.of[0]
}

// overlaps reports whether s and t have a fingerprint in common.
func (s Fingerprints) overlaps(t Fingerprints) bool { return slices.ContainsFunc(s.All(), t.Has) }

// acceptsClientsOf reports whether s already accepts every client that t accepts.
func (s Fingerprints) acceptsClientsOf(t Fingerprints) bool {
	if t.HasBehindFlag() {
		return s.overlaps(t) // the pair does not show which of the two is the flag
	}
	return !slices.ContainsFunc(t.All(), func(set Fingerprint) bool { return !s.Has(set) })
}

// String describes the sets for messages.
func (s Fingerprints) String() string {
	switch s.n {
	case 0:
		return "no set"
	case 1:
		return fmt.Sprintf("the set %016x", s.of[0])
	}
	return fmt.Sprintf("the sets %016x and %016x", s.of[0], s.of[1])
}

// withBehindFlag returns what stores serve after a change to set that another store has missed. The flag
// tells clients that the other store is outdated, and not part of a later change; see [CatchUp].
func withBehindFlag(set Fingerprint) Fingerprints { return FingerprintsOf(set, ^set) }

// HasBehindFlag reports whether s is one set and the flag that some store has missed the change to it.
func (s Fingerprints) HasBehindFlag() bool { return s.n == 2 && s.of[0] == ^s.of[1] }

// A stamp consists of a nonce and the bit stampCommitted. An update that expects a stamp applies only while
// the store has it, so a delayed update cannot affect a later run of the change; see
// set_change_rules.go. The zero stamp means that there is none.
type stamp uint32

// stampCommitted is set if the store has committed to opening the new set.
const stampCommitted stamp = 1

// newNonce returns an uncommitted stamp, which is never zero, for the number n.
func newNonce(n uint32) stamp { return stamp(max(n<<1, 2)) }

func (s stamp) nonce() stamp { return s &^ stampCommitted }

// withStamp returns what a store serves if it has the joint set and a stamp.
func withStamp(joint Fingerprint, s stamp) Fingerprints {
	return FingerprintsOf(joint, joint^stampTag^Fingerprint(s))
}

// stamp returns the stamp of a store that serves s, or 0.
func (s Fingerprints) stamp() stamp {
	if bits := s.of[0] ^ s.of[1] ^ stampTag; s.n == 2 && bits>>32 == 0 {
		return stamp(bits)
	}
	return 0
}

// Committed reports whether a store that serves s has committed to opening the new set of a change.
func (s Fingerprints) Committed() bool { return s.stamp()&stampCommitted != 0 }

// servesOnly reports whether s is set alone, or set with a stamp.
func (s Fingerprints) servesOnly(set Fingerprint) bool {
	return s.Has(set) && (s.n == 1 || s.stamp() != 0)
}

// Readmitting returns the fingerprint that a store serves on its way from a retired set to set. The
// store may have lost its data and been recovered by an outdated client, with another MaxTTL and
// without a quorum. It is therefore quarantined again while it rejects all clients.
func Readmitting(set Fingerprint) Fingerprint { return set ^ readmittingTag }

// Abandoned returns the fingerprint under which an abandoned joint set is recorded as retired. It
// differs from that of a completed change, because the same change may be started again.
func Abandoned(joint Fingerprint) Fingerprint { return ^joint }

// RetirementKeys returns the fingerprints whose retirement record proves that a store that serves the
// given one is outdated. A fingerprint does not show whether it is derived, so the keys cover a set itself
// and an interrupted readmission to a set, each after a completed and after an abandoned change.
func RetirementKeys(served Fingerprint) []Fingerprint {
	readmittedTo := served ^ readmittingTag
	return []Fingerprint{served, Abandoned(served), readmittedTo, Abandoned(readmittedTo)}
}
