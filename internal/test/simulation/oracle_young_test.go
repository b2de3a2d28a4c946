package simulation

import (
	"time"

	"github.com/quorumlock/quorum"
)

// backfillLimit is the age by which a lease has had time to obtain the votes of the remaining stores.
const backfillLimit = 500 * time.Millisecond

// innerRequestWasPending reports whether the acquisition of h ended, for the inner set or as a whole,
// before a store of that set had responded.
func (s *simulation) innerRequestWasPending(h *holding) bool {
	if s.initial.layout != nested {
		return false
	}
	inner, granted := s.initial.groups()[0], storeMask(0)
	for _, r := range s.responses.to(h.client.process, h.Key(), span{max(h.call.from, h.since-callLimit), h.since + backfillLimit}) {
		switch {
		case !inner.has(r.store):
		case r.at > h.since || majority(granted.count(), inner.count()) && !granted.has(r.store):
			return true
		case r.outcome == quorum.OutcomeGranted:
			granted |= only(r.store)
		}
	}
	return false
}

// explainMissingSpare returns an excuse if a fault in window has met h while it had no vote to spare,
// for a reason that the manual names. It is the only way in which a fault can affect a lease in strict
// mode. decided is when the requests were sent whose failure is judged. fails reports whether that failure
// was unavoidable without the votes of some stores. If it is nil, each fault is judged alone.
func (s *simulation) explainMissingSpare(h *holding, window span, decided time.Duration, fails func(lacking storeMask) bool) *excuse {
	for _, f := range s.timeline.faultsIn(nil, window, unavailable) {
		fails := fails
		if fails == nil {
			fails = func(lacking storeMask) bool { return s.timeline.blocksQuorum(f.stores|lacking, window) }
		}
		met := f.from // when the fault first mattered to the lease
		if met < h.since-callLimit {
			met = decided
		}
		occupied := s.rejections.stores(h, quorum.KindRepair, span{min(met, decided) - h.ttl/3, window.to})
		ahead := s.rejections.storesAhead(h, span{h.since, window.to})
		inner := s.timeline.nestedMembers(f.stores, window)
		switch {
		case fails(occupied):
			return excuseOccupiedStore
		case met < h.since+backfillLimit && fails(occupied|ahead|inner):
			return excuseYoungLease
		case met < h.since+h.ttl/3+backfillLimit && fails(occupied|inner):
			return excuseYoungNestedLease
		case h.mayGrantLate(met) && (h.inheritsDoubt || s.on[netDuplicate] || s.innerRequestWasPending(h)) &&
			fails(occupied|s.rejections.storesAhead(h, span{h.since, met})):
			return excuseCounterAhead
		}
	}
	return nil
}
