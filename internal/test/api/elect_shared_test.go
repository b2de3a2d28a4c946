package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestElectWithSharedDoesNotElectTwoLeaders(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		err := b.locker().Elect(t.Context(), "k", func(context.Context, *quorum.Lease) error {
			return b.locker().Elect(t.Context(), "k", func(context.Context, *quorum.Lease) error {
				return errors.New("two leaders run at the same time")
			}, quorum.Shared(), quorum.Wait(time.Second))
		}, quorum.Shared())
		if !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Elect = %v, want ErrHeld", err)
		}
	})
}
