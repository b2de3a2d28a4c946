// Package watermillmw adapts [mw.Message] to run the handlers of a Watermill router under a lock.
//
//	poison := func(next message.HandlerFunc) message.HandlerFunc {
//		return func(msg *message.Message) ([]*message.Message, error) {
//			ctx := msg.Context() // later middleware, such as Timeout, replaces it
//			queue, err := middleware.PoisonQueueWithFilter(publisher, "poison", func(error) bool { return ctx.Err() == nil })
//			if err != nil {
//				return nil, err
//			}
//			return queue(next)(msg)
//		}
//	}
//	router.AddMiddleware(watermillmw.Lock(locks, key, mw.Wait), poison, retry.Middleware)
//
// Add Lock first. PoisonQueue and Retry treat every error as a handler failure, and must not see
// messages that were never handled. The filter keeps a lost lock or a shutdown from poisoning a
// healthy message. It tests the context, because an error does not reliably show whether the
// handler was interrupted.
//
// A Deduplicator belongs after Lock, or it discards every message that Lock has nacked. Even there,
// it discards the redelivery of a message whose handler was interrupted, because it records a
// message on arrival. To lose none, record the message's ID in the handler, together with its work.
package watermillmw

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
)

// Pause is the delay before an unhandled message is returned to the broker. Brokers redeliver
// immediately, so without it a held key would cause a busy loop.
const Pause = 250 * time.Millisecond

// handoverAttempts is how long a waiter may need to queue for a key and take it over, as a multiple
// of the duration of a rejected attempt.
const handoverAttempts = 8

// Lock returns middleware that handles at most one message per key at a time, across all processes
// that use the same stores. key returns the lock key for a message.
//
// busy applies when the key is held:
//
//   - With mw.Wait, the message waits until the subscription ends. Use it if the broker limits
//     deliveries, because waiting for a holder or for the stores costs none.
//   - With mw.Requeue, the message gets one complete attempt, however long the stores take. It is
//     nacked unless it gets the lock then or within [Pause], so a held key or an outage costs up to
//     four deliveries a second. A quorum.Wait in options replaces both limits.
//   - With mw.Drop, the message is acknowledged without being handled, which can lose it after a
//     crash or during a deployment; see [mw.Drop].
//
// A message is also nacked if it has no key, if its lock is lost during handling, or, except with
// mw.Wait, if no quorum is available. An unhandled message is nacked no sooner than after Pause. A
// message without a key is redelivered indefinitely, so filter such messages in earlier middleware.
//
// The message's context is canceled with the delivery or when the lock is lost; in the latter case
// its cause is a [*quorum.LostError]. The release does not cancel it. [mw.Lease] returns the lease
// and its fencing token.
//
// The lock is released before the router publishes the messages returned by the handler. They are
// discarded if the lock was lost. To publish under the lock, do so inside the handler.
//
// The subscriber must requeue nacked messages; with watermill-amqp, leave NoRequeueOnNack off. A
// broker may redeliver a handled message, and the lock does not deduplicate it.
func Lock(locks *quorum.Locker, key func(*message.Message) (string, error), busy mw.Busy, options ...quorum.Option) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) (produced []*message.Message, err error) {
			began, handled := time.Now(), false
			name, keyErr := key(msg)
			sameKey := func(*message.Message) (string, error) { return name, keyErr }
			handle := func(held context.Context, msg *message.Message) (err error) {
				handled = true
				produced, err = runHandler(held, msg, next)
				return err
			}
			err = mw.Message(locks, sameKey, busy, options...)(handle)(msg.Context(), msg)

			// The key may become free during the pause. On slow stores, a waiter would only delay
			// other contenders until the end of the pause aborted it.
			took := time.Since(began)
			unavailable := !handled && (errors.Is(err, mw.ErrBusy) || errors.Is(err, quorum.ErrNoQuorum))
			if busy == mw.Requeue && unavailable && Pause-took > handoverAttempts*took {
				waiting := append([]quorum.Option{quorum.Wait(Pause - took)}, options...)
				err = mw.Message(locks, sameKey, busy, waiting...)(handle)(msg.Context(), msg)
			}

			if err != nil && !handled {
				select {
				case <-time.After(Pause - time.Since(began)):
				case <-msg.Context().Done():
				}
			}
			if errors.Is(err, quorum.ErrLost) {
				return nil, err
			}
			return produced, err
		}
	}
}
