package main

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// stuckHolderNote names the lock whose holder is most likely to be stuck, and says how to free it.
// That is the longest held of those with waiters or, failing that, of those held for at least minAge.
// It returns "" if there is none.
func stuckHolderNote(locks []*quorum.Status, minAge time.Duration) string {
	var found *view.Hold
	for _, status := range locks {
		h := view.HoldOf(status)
		if h == nil || view.IsGroup(h.Key) {
			continue
		}
		waited := h.Lock.Waiting > 0
		if !waited && h.Holder.Age < minAge {
			continue
		}
		switch {
		case found == nil, waited && found.Lock.Waiting == 0:
			found = h
		case waited == (found.Lock.Waiting > 0) && h.Holder.Age > found.Holder.Age:
			found = h
		}
	}
	if found == nil {
		return ""
	}
	return fmt.Sprintf("%v; if the holder is stuck, stop it or run quorum force %s", found, quote(found.Key))
}

// unfinishedChangeNote describes a membership change that has begun but is not done, or says that the
// stage is unknown. Otherwise it returns "".
func (s *session) unfinishedChangeNote(ctx context.Context) string {
	if s.next == nil {
		return ""
	}
	report, err := quorum.Change(ctx, s.set.locker, s.next.locker, quorum.ChangeNone)
	if report != nil && stageText(report) == unknownStage && unresponsiveStores(report) != "" {
		return "cannot check whether a membership change is in progress: " + unresponsiveStores(report) + "; run quorum change for the next step"
	}
	if err != nil || report.Stage < quorum.ChangeJoining || report.Stage == quorum.ChangeDone {
		return ""
	}
	return fmt.Sprintf("a membership change is at stage %s; unless quorum change apply is still running, run it to complete the change", report.Stage)
}
