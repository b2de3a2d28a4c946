package consulstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
)

// Over HTTP/1 every request in flight needs a connection, and by default an agent accepts 200 from one address. A
// client that watched 200 keys would have none left to renew its locks. Each kind of request therefore has its own
// limit, so that no kind starves another.
const (
	maxTxnRequests     = 16
	maxSessionRequests = 32
	maxWatchRequests   = 8 // each for votes and for wake keys
)

// errNoSlot is the error of a request that timed out before it could be sent.
var errNoSlot = errors.New("the request was still queued behind other requests to the agent")

// slots limits the number of concurrent requests.
type slots chan struct{}

func (s slots) tryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s slots) release() { <-s }

// doIn is like [Store.do], but first waits for a free slot.
func (s *Store) doIn(ctx context.Context, limit slots, send func() error) error {
	if !limit.tryAcquire() {
		select {
		case limit <- struct{}{}:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errNoSlot, ctx.Err())
		}
	}
	defer limit.release()
	return s.do(ctx, send)
}

// do sends a request, and repeats it while it is throttled. It reconnects if the agent cannot serve
// requests, because the agent's address may have moved to one that can, and if an idle connection was dead.
// The error is an [interruptedError] if the caller may try again.
func (s *Store) do(ctx context.Context, send func() error) error {
	err := s.throttle.Do(ctx, send)
	switch {
	case unavailable(err):
		s.connections.Reconnect()
		return interruptedError{err}
	case ctx.Err() == nil && connectionLost(err):
		s.connections.Failed()
		return interruptedError{err}
	}
	return err
}

// listKeys returns the keys that start with prefix, up to the next separator if it is not empty.
func (s *Store) listKeys(ctx context.Context, prefix, separator string) (keys []string, err error) {
	if err := s.throttle.Admit(ctx, httpconn.MaxPause); err != nil {
		return nil, err
	}
	err = s.do(ctx, func() (err error) {
		var meta *api.QueryMeta
		keys, meta, err = s.client.KV().Keys(prefix, separator, s.query(ctx))
		return checkListing(meta, err)
	})
	if err != nil || len(keys) > 0 {
		return keys, err
	}
	pairs, err := s.confirmEmpty(ctx, prefix)
	for _, pair := range pairs {
		key := pair.Key
		if first, _, found := strings.Cut(strings.TrimPrefix(key, prefix), separator); found && separator != "" {
			key = prefix + first + separator
		}
		keys = append(keys, key)
	}
	return slices.Compact(keys), err
}

// listPairs returns the keys that start with prefix, with their values.
func (s *Store) listPairs(ctx context.Context, prefix string) (pairs api.KVPairs, err error) {
	if err := s.throttle.Admit(ctx, httpconn.MaxPause); err != nil {
		return nil, err
	}
	err = s.do(ctx, func() (err error) {
		var meta *api.QueryMeta
		pairs, meta, err = s.client.KV().List(prefix, s.query(ctx))
		return checkListing(meta, err)
	})
	if err != nil || len(pairs) > 0 {
		return pairs, err
	}
	return s.confirmEmpty(ctx, prefix)
}

// confirmEmpty repeats an empty listing as a transaction, and returns the keys that it finds. Consul does not
// report omitted keys to a request without an ACL token, but [Store.sendRead] detects a filtered transaction.
func (s *Store) confirmEmpty(ctx context.Context, prefix string) (api.KVPairs, error) {
	t := s.getTree(strings.TrimPrefix(prefix, s.prefix))
	if err := s.execute(ctx, t); err != nil { // a batch cannot contain nested directories
		return nil, err
	}
	return t.results, t.rejection
}

// checkListing returns the error of a listing. Consul omits the keys that the ACL token may not read
// without an error, so checkListing returns the one that a read of such a key would get.
func checkListing(meta *api.QueryMeta, err error) error {
	if err == nil && meta.ResultsFilteredByACLs {
		return api.StatusError{Code: http.StatusForbidden, Body: "Permission denied: the server omitted keys from a listing"}
	}
	return err
}

// query returns the options for one request. Reads are consistent, because a deposed leader
// could otherwise respond with stale data.
func (s *Store) query(ctx context.Context) *api.QueryOptions {
	return (&api.QueryOptions{Datacenter: s.datacenter, RequireConsistent: true}).WithContext(s.connections.Trace(ctx))
}

func (s *Store) writeOptions(ctx context.Context) *api.WriteOptions {
	return (&api.WriteOptions{Datacenter: s.datacenter}).WithContext(s.connections.Trace(ctx))
}
