package session

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
)

// The remedy for an outage depends on which stores cannot vote, and why.
func TestQuarantineAdviceDependsOnVotes(t *testing.T) {
	const granted, quarantined, unreachable = quorum.OutcomeGranted, quorum.OutcomeQuarantined, quorum.OutcomeUndelivered
	for _, row := range []struct {
		votes []quorum.Outcome
		want  string // a substring of the advice
	}{
		{[]quorum.Outcome{quarantined, quarantined, quarantined}, "#initializing-new-servers"},
		{[]quorum.Outcome{quarantined, unreachable, unreachable}, "of the same name"},
		{[]quorum.Outcome{quarantined, quarantined, quorum.OutcomeNotAsked}, "rejoins automatically"},
		{[]quorum.Outcome{granted, quarantined, unreachable}, "of the same name"},
		{[]quorum.Outcome{granted, quarantined, quarantined}, "rejoins automatically"},
		{[]quorum.Outcome{granted, unreachable, unreachable}, ""},
	} {
		var votes []quorum.Vote
		for _, o := range row.votes {
			votes = append(votes, quorum.Vote{Outcome: o})
		}
		if got := quarantineAdvice(votes); !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("quarantineAdvice(%v) = %q, want it to contain %q", row.votes, got, row.want)
		}
	}
}

func TestOnlyAWaitingCommandPrintsTheAdviceAboutNewStores(t *testing.T) {
	for _, waits := range []bool{true, false} { // with --try, the advice is in the error
		var stderr strings.Builder
		r := NewReporter(&stderr)
		r.Waits = waits
		r.Observe(quorum.Event{Kind: quorum.EventNewSet})
		if printed := strings.Contains(stderr.String(), "#initializing-new-servers"); printed != waits {
			t.Errorf("waits = %v: stderr = %q", waits, stderr.String())
		}
	}
}
