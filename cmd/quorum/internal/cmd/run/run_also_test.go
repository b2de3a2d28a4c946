//go:build linux

package run

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestAlsoDoesNotReportALostLockForACommandThatDidNotStart(t *testing.T) {
	t.Parallel()
	for loss, want := range map[error]int{
		&quorum.LostError{Reason: quorum.LostForced}:    exit.Held,
		&quorum.LostError{Reason: quorum.LostTakenOver}: exit.Held,
		&quorum.LostError{Reason: quorum.LostExpired}:   exit.Outage,
		&quorum.LostError{Reason: quorum.LostQuorum}:    exit.Outage,
		errShortLease: exit.Outage,
	} {
		if err := incompleteGroupError(loss); exit.Code(err) != want {
			t.Errorf("%v: code %d, want %d", err, exit.Code(err), want)
		}
	}
}
