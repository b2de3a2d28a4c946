package locklog

import (
	"slices"
	"strings"
)

const assumedRelease = "assuming that another user or machine ended this lease with quorum release; otherwise it may have overlapped with the next holder"

// recoveryGap is the distance between consecutive tokens that suggests that a store has lost its data. A
// release keeps the counter, whereas a recovery moves it to the next step or derives it from the time.
const recoveryGap = 1 << 16

// allowReleasesWithHandles shortens the spans that another process may have ended with the handle of
// quorum acquire. Nothing logs such a release, and the renewing process later reports it as a loss, so the
// lease counts only until the last line that shows it held. all is in acquisition order. The result has
// the losses that are assumed to be releases.
func allowReleasesWithHandles(all []span) (losses []Place) {
	for i := range all {
		s := &all[i]
		if !s.to.foundVotesMissing() || !s.hasHandle() {
			continue
		}
		next, found := s.firstConflict(all[i+1:])
		if !found || !next.mayFollowReleaseOf(s) {
			continue
		}
		s.certainUntil = min(s.certainUntil, s.latest().at)
		if next.token-s.from.token < recoveryGap { // otherwise the overlap remains possible
			s.possibleUntil = s.certainUntil
			losses = append(losses, s.to.Place)
		}
		s.to = event{}
	}
	return losses
}

// firstConflict returns the start of the first later span that conflicts with s and precedes its last line.
func (s *span) firstConflict(later []span) (start event, found bool) {
	for i := 0; i < len(later) && later[i].from.at < s.to.at; i++ {
		if !s.from.shared || !later[i].from.shared {
			return later[i].from, true
		}
	}
	return event{}, false
}

// mayFollowReleaseOf reports whether an acquisition has found the stores as a release of s would leave them.
func (m event) mayFollowReleaseOf(s *span) bool {
	counterWasKept := m.token > s.from.token || (m.shared && m.token == s.from.token)
	return counterWasKept && m.message != acquiredUnreleased
}

// hasHandle reports whether the process that acquired the lease has marshaled and resumed it, as quorum
// acquire does. The marshaled lease then still suffices to release the lock.
func (s *span) hasHandle() bool {
	i := slices.IndexFunc(s.events, func(m event) bool { return m.kind == eventHandedOff })
	return i >= 0 && slices.ContainsFunc(s.events[i:], func(m event) bool { return m.kind == eventAcquired && m.holder == s.from.holder })
}

// foundVotesMissing reports whether a line has one of the reasons for a loss that a release can cause. Their
// names are part of the log format.
func (m event) foundVotesMissing() bool {
	reason, _, _ := strings.Cut(m.lossReason(), ":")
	return reason == "taken over" || reason == "quorum lost"
}
