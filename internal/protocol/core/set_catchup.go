package core

import "slices"

// This file decides how a client updates a store that has missed a membership change. For example, c is down while {a, b,
// c} becomes {a, b, c, d, e}. When it returns, it still serves the old set, so it rejects current clients. Its own
// response does not show whether it is behind the client, ahead of it, or part of an unrelated deployment. The client
// therefore updates it only on evidence from the other stores:
//
//   - their behind flags, which a change sets if it has skipped a store;
//   - their retirement records, which name the sets that are out of use;
//   - or a quorum that serves the joint set, which clients use between the old and the new one.
//
// Package recovery sends the requests.

// CatchUp returns an update for each store. It is zero if the store needs none, or if none is known to be safe.
//
// own is the client's set, and isQuorum is its rule. old is the old set if own is a joint set, and 0
// otherwise. before and now are two readings, the second started after the first finished. retired holds
// those of the [ForeignStores] that serve a set which the others record as retired.
//
// The updates are safe because a quorum serves the client's set. A joint client makes a store that
// served the old set serve both, as the change would have, unless the new set may be open. After a
// change, a store switches from an older set, whose clients have had no quorum since the new set was
// opened. It does so by way of [Readmitting]. The set's tokens are known to a quorum without this
// store, and therefore to a member of every quorum that includes it.
//
// With a single reading, the store could be ahead rather than behind: it could have been read
// last, after the next change had updated all stores. That change updates a quorum before any store
// leaves the set, so a second reading shows no quorum that still has the behind flag.
func CatchUp(isQuorum func(Mask) bool, own, old Fingerprint, before, now []SetsResponse, retired Mask) []ServeRequest {
	current := Serving(now, own)
	flagged := MaskOf(now, func(r SetsResponse) bool { return r.Sets == withBehindFlag(own) })
	// A lagging store has served the same other sets in both readings.
	lagging := MaskWhere(len(now), func(i int) bool { return now[i].Responded && !now[i].Sets.IsEmpty() && now[i] == before[i] }) &^ current
	newSetMayBeOpen := slices.ContainsFunc(now, func(r SetsResponse) bool {
		leftOldSet := r.Sets.Has(own) && !r.Sets.Has(old)
		return leftOldSet && (!r.Sets.servesOnly(own) || r.Sets.Committed())
	})
	updates := make([]ServeRequest, len(now))
	for i, r := range now {
		servesOld := old != 0 && (r.Sets == FingerprintsOf(old) || r.Sets == withBehindFlag(old))
		mayJoin := servesOld && !newSetMayBeOpen
		switch {
		case lagging.Has(i) && (retired.Has(i) || isQuorum(flagged)): // it has missed the end of a change
			updates[i] = ServeRequest{r.Sets, FingerprintsOf(Readmitting(own))}
		case lagging.Has(i) && mayJoin && isQuorum(current): // it has missed the start of this change
			updates[i] = ServeRequest{r.Sets, FingerprintsOf(old, own)}
		case flagged.Has(i) && current == Full(len(now)): // no store is behind any more
			updates[i] = ServeRequest{r.Sets, FingerprintsOf(own)}
		}
	}
	return updates
}

// ForeignStores returns the stores that serve a set other than own although no later change can have
// updated them, such as an empty store that an outdated client used first. isQuorum is the rule of own,
// and change is nil unless own is a joint set.
//
// A later change makes a quorum serve its joint set before any store leaves own. That has not happened if
// the stores that serve own, and no later set, intersect every quorum. Otherwise the result is empty.
func ForeignStores(isQuorum func(Mask) bool, own Fingerprint, change *SetChangeConfig, responses []SetsResponse) Mask {
	var notInLaterChange, foreign Mask
	for i, r := range responses {
		switch {
		case r.Sets == FingerprintsOf(own), r.Sets == withBehindFlag(own), change != nil && r.Sets.Has(own):
			notInLaterChange = notInLaterChange.With(i)
		case r.Sets.Has(own), change != nil && (r.Sets.Has(change.From) || r.Sets.Has(change.To)):
			// The store may be in a later change, or at another stage of this one.
		case !r.Sets.IsEmpty():
			foreign = foreign.With(i)
		}
	}
	rest := Full(len(responses)) &^ notInLaterChange
	if isQuorum(rest) {
		return 0
	}
	if change != nil && (change.Old.Met(rest) || change.New.Met(rest)) {
		return 0
	}
	return foreign
}
