package locklog

import (
	"slices"
	"strings"
)

const assumedRelease = "assuming that another user or machine ended this lease with quorum release; otherwise it may have overlapped with the next holder"

// allowReleasesWithHandles shortens the spans that another process may have ended with the handle of
// quorum acquire. Nothing logs such a release, and the renewing process later reports it as a loss, so the
// lease counts only until the last line that shows it held. all is in acquisition order. The result has
// the lines of those losses.
func allowReleasesWithHandles(all []span) (losses []Place) {
	for i := 1; i < len(all); i++ {
		s, next := &all[i-1], all[i].from
		mayBeReleased := s.to.foundVotesMissing() && s.hasHandle() && next.message != acquiredUnreleased
		if !mayBeReleased || next.at >= s.to.at {
			continue
		}
		losses = append(losses, s.to.Place)
		s.certainUntil = min(s.certainUntil, s.latest().at)
		s.possibleUntil = s.certainUntil
		s.to = event{}
	}
	return losses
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
