package watermillmw_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/mw/watermillmw"
	"github.com/quorumlock/quorum/storetest"
)

// addDocumentedMiddleware contains the package's example; see TestRulesExamplesAreTestedVerbatim.
func addDocumentedMiddleware(router *message.Router, locks *quorum.Locker, publisher message.Publisher, retry middleware.Retry) {
	key := keyOf
	poison := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context() // later middleware, such as Timeout, replaces it
			queue, err := middleware.PoisonQueueWithFilter(publisher, "poison", func(error) bool { return ctx.Err() == nil })
			if err != nil {
				return nil, err
			}
			return queue(next)(msg)
		}
	}
	router.AddMiddleware(watermillmw.Lock(locks, key, mw.Wait), poison, retry.Middleware)
}

type countingPublisher struct{ atomic.Int32 }

func (p *countingPublisher) Publish(string, ...*message.Message) error { p.Add(1); return nil }
func (p *countingPublisher) Close() error                              { return nil }

func TestOnlyBadMessagesArePoisoned(t *testing.T) {
	for name, c := range map[string]struct {
		timeout                bool
		shouldRetry            func(middleware.RetryParams) bool
		lostAt, shutdownAt     int32 // the run that is interrupted; later runs succeed
		wantRuns, wantPoisoned int32
	}{
		"bad message":                 {wantRuns: 4, wantPoisoned: 1},
		"bad message with Timeout":    {timeout: true, wantRuns: 4, wantPoisoned: 1},
		"shutdown with a cause":       {shutdownAt: 1, wantRuns: 1},
		"lock lost in the first run":  {lostAt: 1, wantRuns: 2},
		"lock lost in the last run":   {lostAt: 4, wantRuns: 5},
		"lock lost without any retry": {lostAt: 1, shouldRetry: func(middleware.RetryParams) bool { return false }, wantRuns: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled) {
				router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
				if err != nil {
					t.Fatal(err)
				}
				var poisoned countingPublisher
				addDocumentedMiddleware(router, locks, &poisoned, middleware.Retry{
					MaxRetries: 3, InitialInterval: time.Second, MaxInterval: time.Second, Multiplier: 1, ShouldRetry: c.shouldRetry,
				})
				if c.timeout {
					router.AddMiddleware(middleware.Timeout(5 * time.Second))
				}
				ctx, shutdown := context.WithCancelCause(t.Context())
				var runs atomic.Int32
				q := make(queue, 1)
				q <- "k"
				router.AddConsumerHandler("work", "topic", q, func(msg *message.Message) error {
					switch run := runs.Add(1); {
					case msg.Context().Err() != nil:
						return msg.Context().Err()
					case run == c.shutdownAt:
						shutdown(errors.New("the HTTP server stopped"))
					case run == c.lostAt:
						store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
						<-msg.Context().Done()
						store.Set()
					case c.lostAt > 0 && run > c.lostAt:
						return nil
					}
					return errors.New("the call failed") // like gRPC's errors, it does not wrap the context's
				})
				go func() { _ = router.Run(ctx) }() // ends with shutdown
				time.Sleep(time.Minute)
				if runs.Load() != c.wantRuns || poisoned.Load() != c.wantPoisoned {
					t.Errorf("%d runs and %d poisoned messages, want %d and %d", runs.Load(), poisoned.Load(), c.wantRuns, c.wantPoisoned)
				}
				shutdown(nil)
				time.Sleep(time.Minute) // lets the router finish
			})
		})
	}
}
