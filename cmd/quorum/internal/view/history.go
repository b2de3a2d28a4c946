package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
)

// Change is a failure or recovery observed between two polls.
type Change struct {
	At   time.Time `json:"at"`
	Bad  bool      `json:"bad"`
	Text string    `json:"text"`
}

// maxChanges is the maximum number of changes to keep.
const maxChanges = 50

// history compares each poll with the previous one.
type history struct {
	stores    []Store
	available bool
	outage    bool                            // no client can renew a lease, as far as this one can tell
	held      map[string][]*holderObservation // by key
	recent    []Change                        // most recent first
}

// holderObservation is the most recent observation of a holder that has had a quorum.
type holderObservation struct {
	Holder
	at      time.Time
	maxLeft time.Duration // the longest remaining time observed, which approximates the TTL

	firstExpiry time.Duration // until the first of its votes expires

	// firstEnd is when the lease would have expired at its first observation. Until then, a missing renewal
	// is no sign of a crash: with MinHold or NoRenew, a healthy client lets its first lease run out.
	firstEnd time.Time
	inOutage bool // a later poll could not confirm the holder, because the stores had no quorum
}

// outlivedFirstLease reports whether the holder is known to rely on renewals. The second of tolerance
// covers the time that a poll takes.
func (o *holderObservation) outlivedFirstLease() bool { return o.at.Sub(o.firstEnd) > time.Second }

// missedRenewal reports whether the lease was closer to its expiry than regular renewals allow.
func (o *holderObservation) missedRenewal() bool { return o.Left < o.maxLeft/2 }

func (h *history) record(at time.Time, bad bool, format string, args ...any) {
	h.recent = slices.Insert(h.recent, 0, Change{at, bad, fmt.Sprintf(format, args...)})
	h.recent = h.recent[:min(len(h.recent), maxChanges)]
}

// recordStores records when each store entered its current state.
func (h *history) recordStores(at time.Time, stores []Store, available bool) {
	for i := range stores {
		s := &stores[i]
		known := slices.IndexFunc(h.stores, func(old Store) bool { return old.Name == s.Name })
		if known < 0 { // this is the first poll, or a membership change has added the store
			continue
		}
		before := h.stores[known]
		s.Since = before.Since
		if s.State == before.State && s.Kind == before.Kind {
			continue
		}
		s.Since = at
		if s.State == Voting {
			h.record(at, false, "store %s recovered", s.Name)
		} else {
			h.record(at, true, "store %s: %s", s.Name, s.Text)
		}
	}
	if h.stores != nil && available != h.available {
		h.record(at, !available, "%s", map[bool]string{true: "quorum restored", false: "quorum lost"}[available])
	}
	h.stores, h.available = stores, available
	mismatch := slices.ContainsFunc(stores, func(s Store) bool { return s.State == Other }) // other clients may still have a quorum
	h.outage = !available && !mismatch
}

// vanished returns the keys that were held at the last poll but are not in list, longest held first.
func (h *history) vanished(list *quorum.Listing) []string {
	names := map[string]bool{}
	for _, status := range list.Names {
		names[status.Key] = true
	}
	var vanished []string
	for name := range h.held {
		if !names[name] {
			vanished = append(vanished, name)
		}
	}
	slices.SortFunc(vanished, func(a, b string) int {
		return cmp.Or(cmp.Compare(h.held[b][0].Age, h.held[a][0].Age), strings.Compare(a, b))
	})
	return vanished
}

// recordLock records how the previously observed holders of a key ended, and flags holders that are
// not renewing. need is the size of the smallest quorum.
func (h *history) recordLock(at time.Time, status *quorum.Status, l *Lock, need int) {
	before := h.held[status.Key]
	delete(h.held, status.Key)
	if status.Verdict == quorum.VerdictUnknown {
		h.recordUnknown(at, status.Key, l, before)
		return
	}
	holders := currentHolders(status, l, need)
	for _, old := range before {
		if !slices.ContainsFunc(holders, old.is) {
			h.recordEnd(at, status, l, old)
		}
	}
	for _, now := range holders {
		o := &holderObservation{Holder: now, at: at, maxLeft: now.Left, firstExpiry: firstExpiry(status, now), firstEnd: at.Add(now.Left)}
		if i := slices.IndexFunc(before, func(old *holderObservation) bool { return old.is(now) }); i >= 0 {
			o.maxLeft, o.firstEnd = max(now.Left, before[i].maxLeft), before[i].firstEnd
		}
		if l.Why == "" && o.missedRenewal() && o.outlivedFirstLease() {
			l.Why = fmt.Sprintf("not renewed for %v", (o.maxLeft - now.Left).Round(time.Second))
		}
		h.held[status.Key] = append(h.held[status.Key], o)
	}
}

func (o *holderObservation) is(h Holder) bool { return o.Owner == h.Owner }

const presumedLost = "%s: presumed lost by %s, because too few stores were available to renew it"

// recordUnknown handles a key whose state the stores cannot confirm. Each earlier holder may still have
// the lock, until it has no visible vote and the lease that was last confirmed has run out.
func (h *history) recordUnknown(at time.Time, key string, l *Lock, before []*holderObservation) {
	for _, old := range before {
		old.inOutage = old.inOutage || h.outage
		switch {
		case at.Sub(old.at) < old.Left || slices.ContainsFunc(l.Holders, old.is):
			h.held[key] = append(h.held[key], old)
		case old.inOutage:
			h.record(at, true, presumedLost, l.Name, old.displayName())
		}
	}
}

// recordEnd records why a holder no longer has a lock, unless it seems to have released it.
func (h *history) recordEnd(at time.Time, status *quorum.Status, l *Lock, old *holderObservation) {
	forced, by := forcedBy(status, old.Owner)
	next := ""
	if l.Held && l.Holders[0].Label != by {
		next = "; now held by " + l.Holders[0].displayName()
	}
	switch mayHaveExpired := old.firstExpiry <= at.Sub(old.at); {
	case forced:
		h.record(at, true, "%s: forcibly acquired from %s by %s%s", l.Name, old.displayName(), cmp.Or(by, "an unlabeled client"), next)
	case !mayHaveExpired:
	case old.inOutage:
		h.record(at, true, presumedLost+"%s", l.Name, old.displayName(), next)
	case old.missedRenewal() && old.outlivedFirstLease():
		h.record(at, true, "%s: expired because %s did not renew it%s", l.Name, old.displayName(), next)
	case old.missedRenewal():
		h.record(at, false, "%s: the lease of %s expired (normal with --min-hold or NoRenew)%s", l.Name, old.displayName(), next)
	}
}

// currentHolders returns the holders that have a quorum. Other votes are left over from a release or a
// failed attempt, so their expiry ends no lease.
func currentHolders(status *quorum.Status, l *Lock, need int) []Holder {
	return slices.DeleteFunc(slices.Clone(l.Holders), func(h Holder) bool {
		hasQuorum := l.Held && (h.Owner == status.Owner || (h.Shared && h.Votes >= need))
		return !hasQuorum
	})
}

// firstExpiry returns the time until the first of a holder's votes expires.
func firstExpiry(status *quorum.Status, h Holder) time.Duration {
	left := h.Left
	for _, s := range status.Stores {
		for _, vote := range s.State.Holders {
			if vote.Owner == h.Owner {
				left = min(left, vote.Left)
			}
		}
	}
	return left
}

func (h Holder) displayName() string { return cmp.Or(h.Label, "an unlabeled holder") }

func forcedBy(status *quorum.Status, owner string) (forced bool, label string) {
	for _, s := range status.Stores {
		if by, ok := s.State.Forced[owner]; ok {
			return true, ShortLabel(by)
		}
	}
	return false, ""
}
