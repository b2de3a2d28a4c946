package session

import (
	"errors"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

const UnknownStage = "unknown"

// StageText returns the stage of the change. It is unknown rather than none if some stores did not
// report theirs.
func StageText(report *quorum.ChangeReport) string {
	if report.Stage == quorum.ChangeNone && slices.ContainsFunc(report.Stores, func(s quorum.ChangeStore) bool { return s.Err != nil }) {
		return UnknownStage
	}
	return report.Stage.String()
}

// UnresponsiveStores lists the unresponsive stores with their errors.
func UnresponsiveStores(report *quorum.ChangeReport) string {
	var silent []string
	for _, s := range report.Stores {
		if s.Err != nil && !errors.Is(s.Err, quorum.ErrMismatch) {
			silent = append(silent, s.Name+": "+view.RootCause(s.Name, s.Err))
		}
	}
	return strings.Join(silent, "; ")
}
