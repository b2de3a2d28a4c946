package redisstore

import (
	"slices"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"
)

// disconnected returns a running subscriber without a connection.
func disconnected(t *testing.T) *subscriber {
	return &subscriber{inbox: "inbox", ctx: t.Context(), subscriptions: map[string]*subscription{}}
}

func TestSubscriberVisitsOnlyChangedChannels(t *testing.T) {
	s := disconnected(t)
	s.conn, s.subscribed = &redis.PubSub{}, map[string]bool{"inbox": true, "ended": true, "replaced": true}
	for i := range 100 { // a visit to any of these would produce a command
		s.subscriptions["watched "+strconv.Itoa(i)] = &subscription{}
		s.subscribed["subscribed "+strconv.Itoa(i)] = true
	}
	s.subscriptions["new"], s.subscriptions["replaced"] = &subscription{}, &subscription{}
	s.changed = []string{"replaced", "new", "brief", "ended", "brief", "replaced"}
	add, remove := s.takeChanges()
	if !slices.Equal(add, []string{"new", "replaced"}) || !slices.Equal(remove, []string{"ended"}) {
		t.Errorf("subscribes to %q and unsubscribes from %q, want [new replaced] and [ended]", add, remove)
	}
	if add, remove := s.takeChanges(); len(add)+len(remove) > 0 {
		t.Errorf("without a change, subscribes to %q and unsubscribes from %q", add, remove)
	}
}

func TestWatchesDuringOutageLeaveNoBacklog(t *testing.T) {
	s := disconnected(t)
	for i := range 100 {
		channels, w := []string{strconv.Itoa(i)}, &watcher{}
		s.add(nil, channels, w)
		s.remove(channels, w)
	}
	if len(s.changed) > 0 {
		t.Errorf("%d changes are kept for watches that have ended", len(s.changed))
	}
}
