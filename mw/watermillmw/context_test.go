package watermillmw_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/watermillmw"
	"github.com/quorumlock/quorum/storetest"
)

// underTwoLocks wraps a handler as for a transfer between two accounts.
func underTwoLocks(locks *quorum.Locker, handle message.HandlerFunc) message.HandlerFunc {
	for _, key := range []string{"to", "from"} {
		handle = watermillmw.Lock(locks, func(*message.Message) (string, error) { return key, nil }, mw.Wait)(handle)
	}
	return handle
}

func TestOutputSurvivesTheReleaseOfTwoLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		delivery, cancel := context.WithCancel(t.Context())
		defer cancel()
		partial := errors.New("an error that outer middleware ignores")
		var published context.Context // of a message that the handler publishes itself
		produced, err := underTwoLocks(locks, func(msg *message.Message) ([]*message.Message, error) {
			published = msg.Context()
			limited, stop := context.WithTimeout(msg.Context(), time.Hour)
			defer stop()
			return message.Messages{message.NewMessageWithContext(limited, "2", nil)}, partial
		})(message.NewMessageWithContext(delivery, "1", nil))
		if err != partial || len(produced) != 1 {
			t.Fatalf("got %d messages and %v, want the handler's results", len(produced), err)
		}
		time.Sleep(time.Minute)
		if returned := produced[0].Context(); returned.Err() != nil || published.Err() != nil {
			t.Errorf("after the release, the contexts have the errors %v and %v", returned.Err(), published.Err())
		}
		cancel()
		if produced[0].Context().Err() == nil || published.Err() == nil {
			t.Error("the messages are not canceled with their delivery")
		}
	})
}

func TestLossOfEitherLockCancelsTheHandler(t *testing.T) {
	for _, key := range []string{"from", "to"} {
		inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
			produced, err := underTwoLocks(locks, func(msg *message.Message) ([]*message.Message, error) {
				ctx, stop := context.WithTimeout(msg.Context(), time.Hour)
				defer stop()
				if _, err := locks.Force(t.Context(), key); err != nil {
					t.Fatal(err)
				}
				<-ctx.Done()
				if !errors.Is(context.Cause(ctx), quorum.ErrLost) {
					t.Errorf("%s: context cause = %v, want ErrLost", key, context.Cause(ctx))
				}
				return message.Messages{msg}, nil
			})(message.NewMessage("1", nil))
			if !errors.Is(err, quorum.ErrLost) || produced != nil {
				t.Errorf("%s: got %v and %d messages, want ErrLost and none", key, err, len(produced))
			}
		})
	}
}

func TestSharedDeliveryContextDoesNotKeepHandlerContexts(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		var ctx context.Context
		_, err := underTwoLocks(locks, func(msg *message.Message) ([]*message.Message, error) {
			ctx = msg.Context()
			return nil, nil
		})(message.NewMessageWithContext(t.Context(), "1", nil))
		time.Sleep(time.Hour)
		if err != nil || ctx.Err() == nil {
			t.Errorf("got %v and context error %v, want nil and a canceled context", err, ctx.Err())
		}
	})
}
