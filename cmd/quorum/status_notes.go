package main

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorum"
)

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
