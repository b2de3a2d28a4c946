package rabbittest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/mw"
)

func TestOverRabbitMQ(t *testing.T) {
	broker := testserver.Rabbit(t)
	for name, show := range map[string]func(*testing.T, *fixture){
		"handlers of one key never overlap":      handlersNeverOverlap,
		"Drop discards messages for held keys":   dropDiscards,
		"an outage is not treated as contention": outageIsNotBusy,
		"losing the lock cancels the context":    lossCancelsContext,
	} {
		t.Run(name, func(t *testing.T) { show(t, newFixture(t, broker, name)) })
	}
}

// handlersNeverOverlap runs three consumers on sixty messages with four keys. Each handler takes a few round
// trips, during which an overlapping handler would be detected.
func handlersNeverOverlap(t *testing.T, b *fixture) {
	var mu sync.Mutex
	handled := map[string]int{}
	all := make(chan struct{})
	handle := func(m *message.Message) error {
		ctx := context.WithoutCancel(m.Context())
		inside := "inside:" + m.Metadata.Get("key")
		n, err := b.client.Incr(ctx, inside).Result()
		for range 10 {
			err = errors.Join(err, b.client.Ping(ctx).Err())
		}
		err = errors.Join(err, b.client.Decr(ctx, inside).Err())
		if err != nil || n != 1 {
			t.Errorf("message %s: %d concurrent handlers for %s (error %v)", m.UUID, n, inside, err)
		}
		mu.Lock()
		defer mu.Unlock()
		if handled[m.UUID]++; len(handled) == 60 && handled[m.UUID] == 1 {
			close(all)
		}
		return nil
	}
	for key := range 4 { // messages of one key follow each other, so that consumers compete for it
		for i := range 15 {
			b.publish(fmt.Sprint("key-", key), 15*key+i)
		}
	}
	for range 3 {
		b.consume(mw.Requeue, ignore, handle)
	}
	next(t, "completion of all messages", all)
}

// dropDiscards delivers a message whose key is held, followed by one whose key is free.
func dropDiscards(t *testing.T, b *fixture) {
	holder, err := b.locker().TryAcquire(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]int{} // accessed only by the single, sequential consumer
	handled := make(chan string, 10)
	stop := b.consume(mw.Drop, func(m *message.Message) { seen[m.UUID]++ }, func(m *message.Message) error {
		handled <- m.UUID
		return nil
	})
	b.publish("held", 1)
	b.publish("free", 2)
	if first := next(t, "handled message", handled); first != "2" {
		t.Errorf("message %s was handled although its key is held", first)
	}
	left := b.finish(stop)
	delete(seen, strconv.Itoa(last))
	if want := map[string]int{"1": 1, "2": 1}; !maps.Equal(seen, want) || len(handled) > 0 || len(left) > 0 {
		t.Errorf("delivered %v, want %v; %d more handled, %v left in the queue", seen, want, len(handled), left)
	}
	if err := holder.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// outageIsNotBusy kills Redis. The message must be redelivered rather than dropped as if its key
// were held.
func outageIsNotBusy(t *testing.T, b *fixture) {
	seen, handled := make(chan string, 1000), make(chan string, 10)
	stop := b.consume(mw.Drop, func(m *message.Message) { seen <- m.UUID }, func(m *message.Message) error {
		handled <- m.UUID
		return nil
	})
	b.node.Stop()
	b.publish("k", 1)
	for range 4 {
		next(t, "delivery", seen)
	}
	if len(handled) > 0 {
		t.Error("handled without a lock")
	}
	b.node.Restart()
	if got := next(t, "handled message", handled); got != "1" {
		t.Errorf("handled message %s, want 1", got)
	}
	if left := b.finish(stop); len(left) > 0 || len(handled) > 0 {
		t.Errorf("%v left in the queue, and %d more handled", left, len(handled))
	}
}

// lossCancelsContext wipes Redis while a handler runs. The message must be redelivered even though
// the handler ignores the loss.
func lossCancelsContext(t *testing.T, b *fixture) {
	began, cause := make(chan struct{}, 10), make(chan error, 1)
	first := true // accessed only by the single, sequential consumer
	stop := b.consume(mw.Requeue, ignore, func(m *message.Message) error {
		if first {
			first = false
			began <- struct{}{}
			<-m.Context().Done()
			cause <- context.Cause(m.Context())
			return nil
		}
		began <- struct{}{}
		return nil
	})
	b.publish("k", 1)
	next(t, "handled message", began)
	if err := b.client.FlushAll(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if lost := (*quorum.LostError)(nil); !errors.As(next(t, "context cancellation", cause), &lost) {
		t.Error("the context's cause is not a LostError")
	}
	next(t, "second delivery", began)
	if left := b.finish(stop); len(left) > 0 || len(began) > 0 {
		t.Errorf("%v left in the queue, and %d extra deliveries", left, len(began))
	}
}
