package api_test

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorum"
)

// The first machine records the tick after its lease has expired. Meanwhile, a second machine has
// failed to read the history, but has written it back to the one store that the first cannot reach.
func TestFailedReadOfALaterHolderDoesNotEraseARecordedTick(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		runs := 0
		job := func(context.Context, *quorum.Lease) error { runs++; return nil }
		first, firstLinks := b.faultyValuesClient()
		second, secondLinks := b.faultyValuesClient()
		err := first.Once(t.Context(), "job", "1", func(ctx context.Context, lease *quorum.Lease) error {
			secondLinks[0].readOnly.Store(true)
			secondLinks[1].readOnly.Store(true)
			if err := second.Once(t.Context(), "job", "1", job, quorum.FailOnOutage()); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("the second machine got %v, want ErrNoQuorum", err)
			}
			firstLinks[2].down.Store(true)
			return job(ctx, lease)
		}, quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}

		b.down(0)
		if err := b.locker().Once(t.Context(), "job", "1", job); err != nil || runs != 1 {
			t.Errorf("Once = %v after %d runs of a recorded tick, want one run", err, runs)
		}
	})
}
