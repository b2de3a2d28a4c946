package operations_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// An errgroup cancels its context with the error of a sibling, which may concern another lock.
func TestCauseOfTheContextCannotChangeTheReason(t *testing.T) {
	causes := []error{
		fmt.Errorf("sibling: %w", quorum.ErrHeld),
		&quorum.LostError{Key: "sibling", Reason: quorum.LostForced},
		fmt.Errorf("sibling: %w", quorum.ErrClosed),
		fmt.Errorf("sibling: %w", context.DeadlineExceeded),
	}
	for name, run := range testbed.LockRunners {
		for _, cause := range causes {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.FaultAll(storetest.VerbAcquire, storetest.Fail(quorum.Undelivered(testbed.ErrDown)))
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(time.Second, func() { cancel(cause) })
				err := run(ctx, b.Locker(), func(context.Context, *quorum.Lease) error { return nil })
				if !errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "sibling") {
					t.Errorf("%s: %v, want a canceled wait in an outage that mentions its cause", name, err)
				}
				for _, wrong := range []error{quorum.ErrHeld, quorum.ErrLost, quorum.ErrClosed, context.DeadlineExceeded} {
					if errors.Is(err, wrong) || errors.As(err, new(*quorum.LostError)) {
						t.Errorf("%s: %v matches %v or a lost lease", name, err, wrong)
					}
				}
			})
		}
	}
}
