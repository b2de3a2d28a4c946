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
	held      map[string][]*holderObservation // by key
	recent    []Change                        // most recent first
}

// holderObservation is the most recent observation of a holder that has had a quorum.
type holderObservation struct {
	Holder
	at      time.Time
	maxLeft time.Duration // the longest remaining time observed, which approximates the TTL

	firstExpiry time.Duration // until the first of its votes expires
}

func (h *history) record(at time.Time, bad bool, format string, args ...any) {
	h.recent = slices.Insert(h.recent, 0, Change{at, bad, fmt.Sprintf(format, args...)})
	h.recent = h.recent[:min(len(h.recent), maxChanges)]
}

// recordStores records when each store entered its current state.
func (h *history) recordStores(at time.Time, stores []Store, available bool) {
	for i := range stores {
		s := &stores[i]
		if h.stores == nil {
			continue
		}
		before := h.stores[i]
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
	holders := currentHolders(status, l, before, need)
	for _, old := range before {
		if slices.ContainsFunc(holders, func(now Holder) bool { return now.Owner == old.Owner }) {
			continue
		}
		forced, by := forcedBy(status, old.Owner)
		next := ""
		if l.Held && l.Holders[0].Label != by {
			next = "; now held by " + l.Holders[0].displayName()
		}
		switch passed := at.Sub(old.at); {
		case forced:
			h.record(at, true, "%s: forcibly acquired from %s by %s%s", l.Name, old.displayName(), cmp.Or(by, "an unlabeled client"), next)
		case status.Verdict != quorum.VerdictUnknown && old.firstExpiry <= passed && old.Left < old.maxLeft/2:
			h.record(at, true, "%s: expired because %s did not renew it%s", l.Name, old.displayName(), next)
		}
	}
	for _, now := range holders {
		s := &holderObservation{now, at, now.Left, firstExpiry(status, now)}
		if i := slices.IndexFunc(before, func(old *holderObservation) bool { return old.Owner == now.Owner }); i >= 0 {
			s.maxLeft = max(now.Left, before[i].maxLeft)
		}
		if l.Held && l.Why == "" && now.Left < s.maxLeft/2 {
			l.Why = fmt.Sprintf("not renewed for %v", (s.maxLeft - now.Left).Round(time.Second))
		}
		h.held[status.Key] = append(h.held[status.Key], s)
	}
}

// currentHolders returns the holders that have a quorum or, if too few stores respond, had one before.
// Other votes are left over from a release or a failed attempt, so their expiry ends no lease.
func currentHolders(status *quorum.Status, l *Lock, before []*holderObservation, need int) []Holder {
	return slices.DeleteFunc(slices.Clone(l.Holders), func(h Holder) bool {
		if status.Verdict == quorum.VerdictUnknown {
			return !slices.ContainsFunc(before, func(old *holderObservation) bool { return old.Owner == h.Owner })
		}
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
