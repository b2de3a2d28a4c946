package api_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
)

func TestErrorsCountTheVotesOfEachSetDuringAChange(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		s := newMigration(t, b, []int{0, 1, 2}, []int{2, 3, 4})
		s.changeTo(t, quorum.ChangeJoining)
		b.down(3, 4)
		err := s.between.Check(t.Context())
		if want := "(3 granted, 2 needed in the old set; 1 granted, 2 needed in the new set: "; !errors.Is(err, quorum.ErrNoQuorum) || !strings.Contains(err.Error(), want) {
			t.Errorf("Check = %v, want ErrNoQuorum with %q", err, want)
		}
		if _, err := s.between.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "2 needed in the new set") {
			t.Errorf("TryAcquire = %v, want the counts of each set", err)
		}
	})
}

func TestErrorsDistinguishACompletedChangeFromOneInProgress(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		s := newMigration(t, b, []int{0, 1, 2}, []int{1, 2, 3})
		expect := func(err error, want string) {
			t.Helper()
			if !errors.Is(err, quorum.ErrMismatch) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want ErrMismatch with %q", err, want)
			}
		}
		abandon := func() error {
			_, err := quorum.Change(t.Context(), s.old, s.new, quorum.ChangeOld)
			return err
		}
		s.changeTo(t, quorum.ChangeOpened)
		expect(s.old.Check(t.Context()), "a membership change is in progress")
		expect(abandon(), "complete it")
		b.down(3)
		if report, err := quorum.Change(t.Context(), s.old, s.new, quorum.ChangeDone); report.Stage != quorum.ChangeDone {
			t.Fatalf("Change = %+v, %v", report, err)
		}
		expect(s.old.Check(t.Context()), "the set of stores has changed")
		expect(abandon(), "already complete")
	})
}
