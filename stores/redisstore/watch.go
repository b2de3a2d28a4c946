package redisstore

import (
	"context"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Watch implements [quorum.Watcher]. All watches of the store share one connection. After a
// reconnect a change is reported, because one may have been missed.
//
// A release is reported if an Acquire with [quorum.WaitWatch] was rejected earlier. A manually
// deleted vote is reported if notify-keyspace-events includes K and g, except in a cluster, where
// each node reports only its own keys.
func (s *Store) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	if err := s.validate(watch, &r); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return nil
	}
	tag := s.partitionOf(r.Key).tag
	channels := []string{tag + ":wake:" + r.Key}
	if s.cluster == nil {
		channels = append(channels, s.keyspaceChannel+tag+":vote:"+r.Key)
	} else {
		// A load that the subscription began could hold up all calls at a silent seed, and it would not
		// replace an empty slot map.
		limited, cancel := request.Bound(ctx, r.Limit)
		_, _ = s.nodeOf(limited, s.partitionOf(r.Key)) // the subscription reports a failure that lasts
		cancel()
	}
	w := &watcher{notify: notify, failed: make(chan error, 1)}
	if !s.subscriber.add(s.client, channels, w) {
		return s.wrap(watch, r.Key, redis.ErrClosed)
	}
	defer s.subscriber.remove(channels, w)
	select {
	case <-ctx.Done():
		return nil
	case err := <-w.failed:
		err, _ = s.translate(err)
		return s.wrap(watch, r.Key, err)
	}
}

// watcher is an active Watch call.
type watcher struct {
	notify func(quorum.Wake)
	failed chan error // capacity 1
}

// keyspacePrefix is the prefix of keyspace notification channels.
const keyspacePrefix = "__keyspace@"

// parseMessage parses a notification. Scripts publish "changed", "turn OWNER counter" or "next
// OWNER microseconds"; in an inbox, the lock's channel follows. The server publishes the keyspace
// event "del".
func parseMessage(text string) (wake quorum.Wake, nameChannel string, ok bool) {
	words := strings.SplitN(text, " ", 4)
	if text == "changed" || text == "del" {
		return quorum.Wake{Kind: quorum.WakeChanged}, "", true
	}
	if len(words) < 3 {
		return quorum.Wake{}, "", false
	}
	n, err := strconv.ParseInt(words[2], 10, 64)
	wake.Owner = ownerDigest(words[1])
	switch words[0] {
	case "turn":
		wake.Kind, wake.Counter = quorum.WakeTurn, n
	case "next":
		wake.Kind, wake.After = quorum.WakeNext, time.Duration(n)*time.Microsecond
	default:
		return quorum.Wake{}, "", false
	}
	if len(words) > 3 {
		nameChannel = words[3]
	}
	return wake, nameChannel, err == nil
}

// ownerDigest returns the digest of a stored owner ID. The ID itself is secret, because it allows
// releasing the owner's locks.
func ownerDigest(id string) string {
	var o quorum.Owner
	if n, err := hex.Decode(o.ID[:], []byte(id)); err != nil || n != len(o.ID) {
		return ""
	}
	return o.Digest()
}
