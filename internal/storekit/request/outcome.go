package request

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// ParseRejection returns the outcome that a Redis script or a PostgreSQL function reports with word.
// ok is false if word is not a rejection.
func ParseRejection(word string) (outcome quorum.Outcome, ok bool) {
	switch word {
	case "held", "late":
		return quorum.OutcomeContended, true
	case "ready":
		return quorum.OutcomeReady, true
	case "not held":
		return quorum.OutcomeNotHeld, true
	case "quarantined":
		return quorum.OutcomeQuarantined, true
	case "mismatch":
		return quorum.OutcomeMismatch, true
	}
	return quorum.OutcomeUnknown, false
}

// DescribeMismatch completes the rejection of a request for the set requested. served is from the
// reply of a Redis script or a PostgreSQL function: one hexadecimal fingerprint, or two joined by " and ".
func DescribeMismatch(e *quorum.RefusedError, served string, requested quorum.Fingerprint) {
	e.Reason = fmt.Sprintf("it serves the set %s and was asked for %v: do all clients list the same stores, strategy and MaxTTL?",
		served, requested)
	if sets, ok := ParseSets(served); ok {
		core.AttachSets(e, sets)
	}
}

// ParseSets parses the sets in the reply of a Redis script or a PostgreSQL function; see [DescribeMismatch].
func ParseSets(served string) (_ core.Fingerprints, ok bool) {
	first, second, _ := strings.Cut(served, " and ")
	a, errA := strconv.ParseUint(first, 16, 64)
	b, errB := strconv.ParseUint(cmp.Or(second, first), 16, 64)
	return core.FingerprintsOf(a, b), errA == nil && errB == nil
}
