package status

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// unfinishedChangeNote describes a membership change that has begun but is not done, or says that the
// stage is unknown. Otherwise it returns "".
func unfinishedChangeNote(ctx context.Context, s *session.Session) string {
	if s.NewSet == nil {
		return ""
	}
	report, err := quorum.Change(ctx, s.Set.Locker, s.NewSet.Locker, quorum.ChangeNone)
	if report != nil && session.StageText(report) == session.UnknownStage && session.UnresponsiveStores(report) != "" {
		return "cannot check whether a membership change is in progress: " + session.UnresponsiveStores(report) + "; run quorum change for the next step"
	}
	if err != nil || report.Stage < quorum.ChangeJoining || report.Stage == quorum.ChangeDone {
		return ""
	}
	return fmt.Sprintf("a membership change is at stage %s; unless quorum change apply is still running, run it to complete the change", report.Stage)
}
