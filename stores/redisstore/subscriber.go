package redisstore

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file receives the messages that tell waiters when to try again, so that they need not poll. For example, a
// release publishes "turn OWNER", and the subscriber passes that to the watchers of the lock. Redis does not keep
// messages for a client that is disconnected, so after a reconnect every watcher is told that its lock may have
// changed.

// subscriber multiplexes a store's watches over one connection and one receiving goroutine. Both
// end about a second after the last watch, or on close.
type subscriber struct {
	// inbox is a private channel on which this store's waiters are notified of their turns.
	// PUBLISH returns the number of subscribers, so the scripts detect when the process has died.
	inbox string

	onTurn func(digest string) // called for every turn that is published; it must not block

	// serverChanged makes the connection be replaced. A former primary still relays messages,
	// but the new one does not count its subscribers and would consider the waiters dead.
	serverChanged atomic.Bool

	mu               sync.Mutex
	subscriptions    map[string]*subscription // by channel
	changed          []string                 // channels that syncChannels has yet to subscribe or unsubscribe
	nameChannelsOnly bool                     // the ACL allows only the per-lock channels
	inboxConfirmed   bool                     // the server has confirmed the subscription to inbox
	closed           bool
	ctx              context.Context // the goroutine's context; nil if it is not running
	cancel           context.CancelFunc
	stopped          chan struct{} // closed when the goroutine has ended

	// connMu guards the connection and serializes subscription commands. It must be acquired before mu.
	connMu     sync.Mutex
	conn       *redis.PubSub
	subscribed map[string]bool // the channels requested on conn
}

// subscription is a channel with at least one watcher.
type subscription struct {
	watchers    []*watcher
	confirmed   bool // by the server
	interrupted bool // it was confirmed before, and messages may have been missed since
}

const (
	pingInterval = time.Second            // idle time before a ping, and the timeout for its response
	minBackoff   = 100 * time.Millisecond // reconnect delay, doubled after each failure
	maxBackoff   = 2 * time.Second
)

// add subscribes a watcher to channels. The watch starts when the first channel is confirmed. It
// returns false if the subscriber is closed.
func (s *subscriber) add(client redis.UniversalClient, channels []string, w *watcher) bool {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return false
	}
	if s.ctx == nil {
		s.subscriptions = map[string]*subscription{}
		s.ctx, s.cancel = context.WithCancel(context.Background())
		s.stopped = make(chan struct{})
		go s.run(s.ctx, client, s.stopped) // ends a second after the last watch, or with Close
	}
	for i, channel := range channels {
		sub := s.subscriptions[channel]
		if sub == nil {
			sub = &subscription{}
			s.subscriptions[channel] = sub
			s.changed = append(s.changed, channel)
		}
		sub.watchers = append(sub.watchers, w)
		if i == 0 && sub.confirmed {
			w.notify(quorum.Wake{Kind: quorum.WakeStarted})
		}
	}
	ctx := s.ctx
	s.mu.Unlock()
	s.syncChannels(ctx)
	return true
}

// remove unsubscribes a watcher, which receives no further notifications.
func (s *subscriber) remove(channels []string, w *watcher) {
	s.mu.Lock()
	for _, channel := range channels {
		sub := s.subscriptions[channel]
		if sub == nil {
			continue
		}
		sub.watchers = slices.DeleteFunc(sub.watchers, func(other *watcher) bool { return other == w })
		if len(sub.watchers) == 0 {
			delete(s.subscriptions, channel)
			s.changed = append(s.changed, channel)
		}
	}
	ctx := s.ctx
	s.mu.Unlock()
	if ctx != nil {
		s.syncChannels(ctx)
	}
}

// close ends the connection and waits for the goroutine.
func (s *subscriber) close() {
	s.mu.Lock()
	s.closed = true
	running := s.ctx != nil
	cancel, stopped := s.cancel, s.stopped
	s.mu.Unlock()
	if !running {
		return
	}
	cancel()
	s.connMu.Lock()
	if s.conn != nil {
		_ = s.conn.Close() // cancellation does not interrupt a pending receive
	}
	s.connMu.Unlock()
	<-stopped
}

// stopIfIdle reports whether there are no watchers. If so, the goroutine must exit, and the next
// watch starts a new one.
func (s *subscriber) stopIfIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.subscriptions) > 0 {
		return false
	}
	s.cancel()
	s.ctx = nil
	return true
}

// fail ends every watch with an error that reconnecting cannot fix.
func (s *subscriber) fail(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sub := range s.subscriptions {
		for _, w := range sub.watchers {
			select {
			case w.failed <- why:
			default: // already failed through another channel
			}
		}
	}
	s.cancel()
	s.ctx, s.subscriptions = nil, nil
}

// onSubscribed records that the server confirmed a subscription. After a reconnect it also
// notifies the watchers of a change, because messages may have been missed.
func (s *subscriber) onSubscribed(channel string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if channel == s.inbox {
		s.inboxConfirmed = true
	}
	sub := s.subscriptions[channel]
	if sub == nil || strings.HasPrefix(channel, keyspacePrefix) {
		return
	}
	sub.confirmed = true
	for _, w := range sub.watchers {
		w.notify(quorum.Wake{Kind: quorum.WakeStarted})
		if sub.interrupted {
			w.notify(quorum.Wake{Kind: quorum.WakeChanged})
		}
	}
	sub.interrupted = false
}

// onMessage delivers a message to its watchers.
func (s *subscriber) onMessage(channel, text string) {
	wake, nameChannel, ok := parseMessage(text)
	if !ok {
		return
	}
	if channel == s.inbox {
		channel = nameChannel
	}
	if wake.Kind == quorum.WakeTurn {
		s.onTurn(wake.Owner)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub := s.subscriptions[channel]; sub != nil {
		for _, w := range sub.watchers {
			w.notify(wake)
		}
	}
}

// channelForTurns returns the channel on which a waiter is notified of its turn. If this store
// watches the lock, that is the inbox, which lets the server detect a dead process. Otherwise it
// is noInbox.
func (s *subscriber) channelForTurns(nameChannel string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub := s.subscriptions[nameChannel]; sub != nil && sub.confirmed && s.inboxConfirmed {
		return s.inbox
	}
	return noInbox
}

// noInbox makes the scripts use the lock's own channel.
const noInbox = "-"

// run receives messages, reconnecting as needed, until no watchers remain.
func (s *subscriber) run(ctx context.Context, client redis.UniversalClient, stopped chan struct{}) {
	defer close(stopped)
	backoff := minBackoff
	for {
		err := s.receive(ctx, client, &backoff)
		if err == nil {
			return
		}
		if why := s.permanentError(ctx, err); why != nil {
			s.fail(why)
			return
		}
		delay.Sleep(ctx, backoff)
		backoff = min(2*backoff, maxBackoff)
	}
}

// receive connects and delivers messages until the connection breaks or the server changes. It
// returns nil when no watchers remain.
func (s *subscriber) receive(ctx context.Context, client redis.UniversalClient, backoff *time.Duration) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.serverChanged.Store(false)
	conn := client.Subscribe(ctx)
	s.connMu.Lock()
	s.conn, s.subscribed = conn, map[string]bool{}
	s.mu.Lock()
	s.changed = slices.Collect(maps.Keys(s.subscriptions))
	s.mu.Unlock()
	s.connMu.Unlock()
	defer s.closeConn(conn)
	s.syncChannels(ctx)
	pinged := false
	for !s.serverChanged.Load() {
		got, err := conn.ReceiveTimeout(ctx, pingInterval)
		var netErr net.Error
		silent := errors.As(err, &netErr) && netErr.Timeout()
		switch {
		case err == nil:
			pinged = false
		case !silent || ctx.Err() != nil:
			return err
		case pinged: // the server did not respond to the PING either
			return err
		case s.stopIfIdle():
			return nil
		default:
			pinged = true
			if err := conn.Ping(ctx); err != nil {
				return err
			}
		}
		switch m := got.(type) {
		case *redis.Subscription:
			*backoff = minBackoff // the connection works
			if m.Kind == "subscribe" {
				s.onSubscribed(m.Channel)
			}
		case *redis.Message:
			s.onMessage(m.Channel, m.Payload)
		}
	}
	return errors.New("the address now leads to a different server")
}

// closeConn closes a connection and marks its subscriptions as interrupted.
func (s *subscriber) closeConn(conn *redis.PubSub) {
	_ = conn.Close()
	s.connMu.Lock()
	defer s.connMu.Unlock()
	if s.conn != conn {
		return // a newer goroutine has replaced the connection
	}
	s.conn, s.subscribed = nil, nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inboxConfirmed = false
	for _, sub := range s.subscriptions {
		sub.interrupted, sub.confirmed = sub.interrupted || sub.confirmed, false
	}
}

// takeChanges returns the channels that the connection must subscribe to and unsubscribe from, and
// records them as requested. Its cost does not depend on the other watches. The caller holds connMu.
func (s *subscriber) takeChanges() (add, remove []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.changed
	s.changed = nil
	if s.conn == nil {
		return nil, nil // receive marks every channel as changed when it has a connection
	}
	if !s.subscribed[s.inbox] && !s.nameChannelsOnly {
		add = append(add, s.inbox)
		s.subscribed[s.inbox] = true
	}
	slices.Sort(changed)
	for _, channel := range slices.Compact(changed) {
		switch watched := s.subscriptions[channel] != nil; {
		case watched && !(s.nameChannelsOnly && strings.HasPrefix(channel, keyspacePrefix)):
			add = append(add, channel) // even if it is still subscribed, because a new watch needs a confirmation
			s.subscribed[channel] = true
		case !watched && s.subscribed[channel]:
			remove = append(remove, channel)
			delete(s.subscribed, channel)
		}
	}
	return add, remove
}

// syncChannels subscribes the connection to exactly the watched channels.
func (s *subscriber) syncChannels(ctx context.Context) {
	s.connMu.Lock()
	defer s.connMu.Unlock()
	add, remove := s.takeChanges()
	// Errors mean that the connection is broken, which receive detects.
	if len(add) > 0 {
		_ = s.conn.Subscribe(ctx, add...)
	}
	if len(remove) > 0 {
		_ = s.conn.Unsubscribe(ctx, remove...)
	}
}

// permanentError returns an error if reconnecting cannot help, and nil otherwise. After the first
// NOPERM, the subscriber retries with only the per-lock channels.
func (s *subscriber) permanentError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return redis.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, code := range []string{"NOPERM", "NOAUTH", "WRONGPASS"} {
		if !redis.HasErrorPrefix(err, code) && !strings.Contains(err.Error(), code) {
			continue
		}
		if code == "NOPERM" && !s.nameChannelsOnly {
			s.nameChannelsOnly = true
			return nil
		}
		return err
	}
	if errors.Is(err, redis.ErrClosed) || isUnknownCommand(err) {
		return err
	}
	return nil
}
