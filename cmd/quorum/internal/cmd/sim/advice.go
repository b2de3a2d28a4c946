package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// The highest acceptable failure probabilities.
const (
	maxLost        = 10.5 / million
	maxUnavailable = 105.0 / million
)

// noticeable is the lowest probability that rounds to more than one per million.
const noticeable = 1.5 / million

func (o *outcome) meetsTargets() bool {
	return o.lost <= maxLost && o.unavailable <= maxUnavailable && o.overlap == 0 && !o.ttlTooShort
}

// exceedsNoise reports whether a difference between two estimates is more than three standard errors.
// Two would not be enough, because the estimates are selected from many rows.
func exceedsNoise(difference, variance float64) bool { return difference > 3*math.Sqrt(variance) }

func (o *outcome) losesFewerThan(other *outcome) bool {
	return exceedsNoise(other.lost-o.lost, other.lostVariance+o.lostVariance)
}

func (o *outcome) isMoreAvailableThan(other *outcome) bool {
	return exceedsNoise(other.unavailable-o.unavailable, other.unavailableVariance+o.unavailableVariance)
}

// improvesOn reports whether o is clearly better at a target that other misses.
func (o *outcome) improvesOn(other *outcome) bool {
	fewerLosses := other.lost > maxLost && o.losesFewerThan(other)
	moreAvailable := other.unavailable > maxUnavailable && o.isMoreAvailableThan(other)
	safer := other.overlap > 0 && o.overlap == 0
	return fewerLosses || moreAvailable || safer
}

// recommend returns the row to use and the row with the best estimates. The latter is the cheapest
// that meets the targets, or else has the fewest failures. They differ if its gain over fewer stores may be noise.
// A TTL that is too short for the pause is chosen only if all are, however rare the pause is.
func recommend(rows []setup, results []outcome) (chosen, leader int) {
	var ranked []int
	someOutlastPause := slices.ContainsFunc(results, func(o outcome) bool { return !o.ttlTooShort })
	for i := range rows {
		if excluded := rows[i].redlock || (someOutlastPause && results[i].ttlTooShort); !excluded {
			ranked = append(ranked, i)
		}
	}
	failures := func(i int) float64 {
		if o := &results[i]; !o.meetsTargets() {
			return o.lost + o.unavailable + o.overlap
		}
		return 0
	}
	slices.SortStableFunc(ranked, func(a, b int) int {
		return cmp.Or(cmp.Compare(failures(a), failures(b)), cmp.Compare(rows[a].Stores, rows[b].Stores), cmp.Compare(rows[a].TTL, rows[b].TTL))
	})
	chosen, leader = ranked[0], ranked[0]
	for _, i := range ranked {
		if rows[i].Stores < rows[chosen].Stores && !results[leader].improvesOn(&results[i]) {
			chosen = i
		}
	}
	return chosen, leader
}

// advice recommends a row, and names the remedies for its failures.
func (s *size) advice(rows []setup, results []outcome) string {
	best, leader := recommend(rows, results)
	o := &results[best]
	text := rows[best].name() + ": " + o.String() + "."
	switch {
	case o.meetsTargets():
	case results[leader].meetsTargets():
		text = "No configuration clearly meets the targets. The best is " + text
	default:
		text = "No configuration meets the targets. The best is " + text
	}
	if best != leader {
		text += fmt.Sprintf("\nThe gain from %d stores is within the sampling noise, which a higher --seeds reduces.", rows[leader].Stores)
	}
	if best+1 < len(rows) && rows[best+1].redlock {
		text += compareWithRedlock(o, &results[best+1])
	}
	if o.stale > 0 {
		text += "\nA resource must check quorum's fencing tokens to reject stale writes."
	}
	if o.ttlTooShort {
		text += fmt.Sprintf("\nNo TTL in the table is long enough for a pause of %s, which can begin just before a renewal. Try a TTL of %s.",
			shortTime(s.pause.duration), shortTime(s.ttlFor(s.pause.duration+time.Second))) // leaves time to retry the renewal
	}
	return text
}

// compareWithRedlock describes the outcome of Redlock, and says where it is clearly better.
func compareWithRedlock(own, redlock *outcome) string {
	const better = "\nRedlock does better on %q: %s per million instead of %s."
	text := "\nPlain Redlock with the same settings: " + redlock.String() + "."
	if own.lost >= noticeable && redlock.losesFewerThan(own) {
		text += fmt.Sprintf(better, "lost", perMillion(redlock.lost), perMillion(own.lost))
	}
	if own.unavailable >= noticeable && redlock.isMoreAvailableThan(own) {
		text += fmt.Sprintf(better, "no lock", perMillion(redlock.unavailable), perMillion(own.unavailable))
	}
	return text
}

// outlasts reports whether a lease can still be renewed after a pause that begins just before a renewal,
// or just before the end of a shorter job. A TTL of 7 s has 2.3 s used up by then, and a margin of 1.4 s,
// so it outlasts a pause of 3 s but not one of 4 s.
func (s *size) outlasts(ttl, pause time.Duration) bool {
	used := min(cmp.Or(s.renewEvery, core.DefaultRenewEvery(ttl)), s.hold)
	drift := time.Duration(2 * core.DefaultDriftRate * float64(ttl)) // the allowance, and a client's clock that is fast
	roundTrip := 2 * (s.latency + s.jitter)
	return used+pause+roundTrip < ttl-drift-core.DefaultMargin(ttl)
}

// ttlFor returns the shortest TTL, in whole seconds, that outlasts a pause.
func (s *size) ttlFor(pause time.Duration) time.Duration {
	ttl := time.Second
	for !s.outlasts(ttl, pause) {
		ttl += time.Second
	}
	return ttl
}

func (r *setup) name() string {
	if r.Stores == 1 {
		return "1 store, TTL " + shortTime(r.TTL)
	}
	return fmt.Sprintf("%d stores, TTL %s", r.Stores, shortTime(r.TTL))
}

func (o *outcome) String() string {
	text := "about " + perMillion(o.lost) + " leases per million are lost"
	if o.lost < noticeable {
		text = "at most one lease per million is lost"
	}
	if o.unavailable >= noticeable {
		text += ", " + perMillion(o.unavailable) + " jobs per million get no lock"
	}
	if o.overlap == 0 && o.stale == 0 {
		return text + ", and no overlapping holders were found"
	}
	if o.overlap > 0 {
		text += ", and " + perMillion(o.overlap) + " per million overlap with another holder"
	}
	if o.stale > 0 {
		text += ", and " + perMillion(o.stale) + " per million make a stale write"
	}
	return text
}
