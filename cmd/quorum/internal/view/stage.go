package view

import (
	"cmp"
	"strings"

	"github.com/quorumlock/quorum"
)

// stages says what each stage of a membership change means for the operator.
var stages = map[quorum.ChangeStage]string{
	quorum.ChangeNone:    "is at an unknown stage: run quorum change for details",
	quorum.ChangeOld:     "has not begun",
	quorum.ChangeJoining: "is at stage joining: locks move to a quorum of both sets",
	quorum.ChangeJoined:  "is at stage joined: locks need a quorum of both sets",
	quorum.ChangeOpened:  "is at stage opened: locks move to the new set",
	quorum.ChangeDone:    "is done: replace the old set in every client",
}

// stageText describes a membership change and the stores that it adds and removes. It is empty if change is nil.
func stageText(change *quorum.ChangeReport) string {
	if change == nil {
		return ""
	}
	var edits []string
	for _, s := range change.Stores {
		if !s.New {
			edits = append(edits, s.Name+" leaves")
		} else if !s.Old {
			edits = append(edits, s.Name+" joins")
		}
	}
	what := cmp.Or(Printable(strings.Join(edits, ", ")), "same stores")
	return "membership change (" + what + ") " + stages[change.Stage]
}
