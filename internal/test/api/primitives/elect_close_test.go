package primitives_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestElectReturnsTheErrorOfTheTermThatCloseEnds(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l, notSaved := b.Locker(), errors.New("the checkpoint was not saved")
		time.AfterFunc(time.Second, func() { _ = l.Close(context.Background()) })
		err := l.Elect(t.Context(), "k", func(ctx context.Context, _ *quorum.Lease) error { <-ctx.Done(); return notSaved })
		if !errors.Is(err, notSaved) || !errors.Is(err, quorum.ErrClosed) {
			t.Errorf("Elect = %v, want the function's error and ErrClosed", err)
		}
	})
}
