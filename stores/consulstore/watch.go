package consulstore

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Consul reports changes through queries that block until a key changes, and each occupies a connection. A client
// that waits for 100 locks cannot afford 100 of them. The first eight keys therefore get their own queries. The
// others share one query for all wake keys (see wakekey.go), and their votes are polled.

const (
	// queryLimit is how long the server holds a blocking query; it adds up to a sixteenth.
	// A connection that was dropped silently goes unnoticed for that long.
	queryLimit = 10 * time.Second
	// queryGrace is how much later the response may arrive.
	queryGrace = 2 * time.Second
	// pollInterval is how often votes are read when all watch slots are taken. Holders do not
	// react to notifications more often than that anyway.
	pollInterval = time.Second
	// queueSettle is how long a client's places must stay unchanged before it watches the
	// votes too. While a queue moves faster, the wake key reports everything that matters.
	queueSettle = 100 * time.Millisecond
)

// Watch implements [quorum.Watcher]. It writes nothing, and all watches of a Store together
// use a bounded number of connections. If more than eight keys are watched, waiters are
// still notified of their turn promptly, but the end of a vote may be reported a second late.
// The same holds for a key that contains "..".
func (s *Store) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	var mu sync.Mutex
	w := &watcher{Store: s, key: r.Key, queued: make(signal, 1), moved: make(signal, 1), notify: func(wake quorum.Wake) {
		mu.Lock()
		defer mu.Unlock()
		notify(wake)
	}}
	s.watchers.add(w)
	defer s.watchers.remove(w)
	err := w.run(ctx)
	if ctx.Err() != nil {
		return nil
	}
	return s.remote.Wrap(request.Watch, r.Key, err)
}

// watcher is one call of Watch. It follows the client's wake key while the client has waiters
// in the queue, and the votes unless those waiters are far from the front.
type watcher struct {
	*Store
	key    string
	notify func(quorum.Wake)

	places   atomic.Pointer[places]
	handover atomic.Pointer[snapshot] // from the wake key, until a call uses it
	written  atomic.Pointer[wakeKey]  // by the call that raised queued; zero if unknown
	queued   signal                   // a call of this client left a waiter in the queue
	moved    signal                   // the places changed, or this client was granted a vote

	// Only followVotes uses these fields.
	votes      map[string]bool // the keys of the votes at the last read
	votesIndex uint64          // for the next blocking query
	token      int64           // the highest of any vote that was read
}

func (w *watcher) run(ctx context.Context) error {
	if err := w.throttle.Admit(ctx, httpconn.MaxPause); err != nil {
		return err
	}
	var wake wakeKey
	if w.queues.Has(w.key) {
		if err := w.readWakeKey(ctx, &wake); err != nil {
			return err
		}
	}
	if _, err := w.readVotes(ctx); err != nil {
		return err
	}
	w.notify(quorum.Wake{Kind: quorum.WakeStarted})
	w.places.Store(&places{})
	w.setPlaces(wake)

	ctx, cancel := context.WithCancelCause(ctx)
	var votes sync.WaitGroup
	votes.Go(func() { cancel(w.followVotes(ctx)) }) // ends with ctx, before run returns
	cancel(w.followWakeKey(ctx, wake))
	votes.Wait()
	return context.Cause(ctx)
}

// followVotes reports the end of each vote until it fails or ctx is done.
func (w *watcher) followVotes(ctx context.Context) error {
	for {
		if err := w.awaitFront(ctx); err != nil {
			return err
		}
		ended, err := w.readVotes(ctx)
		if err != nil {
			return err
		}
		if !ended {
			continue
		}
		// No wake key is written when a vote expires, and after a release only later.
		if owner, ok := w.places.Load().first(); ok && len(w.votes) == 0 && w.token > 0 {
			w.notify(quorum.Wake{Kind: quorum.WakeTurn, Owner: digest(owner), Counter: w.token})
		}
		w.notify(quorum.Wake{Kind: quorum.WakeChanged})
	}
}

// awaitFront waits until the votes concern this client. They do not while all its waiters are
// behind others, unless it also holds the lock. Such waiters poll in case those ahead died.
func (w *watcher) awaitFront(ctx context.Context) error {
	if len(*w.places.Load()) == 0 && !w.queues.Has(w.key) {
		return nil
	}
	settled := time.NewTimer(queueSettle)
	defer settled.Stop()
	for {
		select {
		case <-w.moved:
			settled.Reset(queueSettle)
		case <-settled.C:
			if !w.places.Load().allFar() || w.holds(w.key) {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readVotes reads the votes and reports whether one has ended since the previous call.
func (w *watcher) readVotes(ctx context.Context) (ended bool, err error) {
	pairs, index, err := w.nextVotes(ctx)
	if err != nil {
		return false, err
	}
	now := make(map[string]bool, len(pairs))
	for _, pair := range pairs {
		var v voteValue
		if decode(pair.Key, pair.Value, &v) == nil {
			w.token = max(w.token, v.Token)
		}
		now[pair.Key] = true
	}
	ended = len(now) == 0 && w.votesIndex > 0 && index != w.votesIndex // a vote may have come and gone
	for vote := range w.votes {
		ended = ended || !now[vote]
	}
	w.votes, w.votesIndex = now, index
	return ended, nil
}

// nextVotes waits for the votes to change, or for the next poll if no watch slot is free. The
// first call does not wait.
func (w *watcher) nextVotes(ctx context.Context) (pairs api.KVPairs, index uint64, err error) {
	dir := lockDir(w.key) + votePart
	if fitsInURL(w.key) && w.voteSlots.tryAcquire() {
		defer w.voteSlots.release()
		return w.listChanged(ctx, dir, w.votesIndex)
	}
	if w.votes != nil { // all watchers poll at the same instant, so that their reads are batched
		if !delay.Sleep(ctx, pollInterval-time.Since(w.created)%pollInterval) {
			return nil, 0, ctx.Err()
		}
	}
	pairs, err = w.poll(ctx, w.polls, dir)
	return pairs, 0, err
}

// poll reads the keys that start with dir, as part of a batch.
func (s *Store) poll(ctx context.Context, b *batcher, dir string) (api.KVPairs, error) {
	ctx, cancel := context.WithTimeout(ctx, queryLimit)
	defer cancel()
	t := s.getTree(dir)
	if _, err := s.submit(ctx, b, t); err != nil {
		return nil, err
	}
	return t.results, nil
}

// listChanged returns the keys that start with dir once their index exceeds index, or
// after queryLimit, and the index for the next call.
func (s *Store) listChanged(ctx context.Context, dir string, index uint64) (api.KVPairs, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, queryLimit+queryLimit/16+queryGrace)
	defer cancel()
	options := &api.QueryOptions{Datacenter: s.datacenter, WaitTime: queryLimit, WaitIndex: index}
	var pairs api.KVPairs
	var meta *api.QueryMeta
	err := s.do(ctx, func() (err error) {
		pairs, meta, err = s.client.KV().List(s.prefix+dir, options.WithContext(s.connections.Trace(ctx)))
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	return pairs, max(meta.LastIndex, 1), nil // a query with index 0 would not block
}

// signal wakes a goroutine. It has a buffer of one, so a signal is never lost.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// watchers holds the running watches of a Store by key. The zero value is ready to use.
type watchers struct {
	mu    sync.Mutex
	byKey map[string][]*watcher
}

func (all *watchers) add(w *watcher) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		all.byKey = map[string][]*watcher{}
	}
	all.byKey[w.key] = append(all.byKey[w.key], w)
}

func (all *watchers) remove(w *watcher) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.byKey[w.key] = slices.DeleteFunc(all.byKey[w.key], func(other *watcher) bool { return other == w })
	if len(all.byKey[w.key]) == 0 {
		delete(all.byKey, w.key)
	}
}

// notify reports the outcome of an Acquire of this client to the watches of its key.
func (all *watchers) notify(key string, granted, queued bool, written wakeKey) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, w := range all.byKey[key] {
		if granted {
			w.moved.raise()
		} else if queued {
			w.written.Store(&written)
			w.queued.raise()
		}
	}
}

// takeHandover returns the state that a release has passed to the owner, or nil. It is used only once.
func (all *watchers) takeHandover(key string, owner core.ID) *snapshot {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, w := range all.byKey[key] {
		if snap := w.handover.Load(); snap != nil && snap.queue.Has(owner) && w.handover.CompareAndSwap(snap, nil) {
			return snap
		}
	}
	return nil
}

// listingInterval is the minimum time between two listings of all wake keys. It limits the
// load on the server, because a listing includes the keys of all clients.
const listingInterval = 20 * time.Millisecond

// wakeKey is the state of this client's wake key for one lock.
type wakeKey struct {
	value   string       // empty if the key is absent
	index   uint64       // at which the value was current
	listing *wakeListing // the last shared listing that is known to be no newer than value
}

// followWakeKey reports changes of this client's places until it fails or ctx is done.
func (w *watcher) followWakeKey(ctx context.Context, wake wakeKey) error {
	for {
		if err := w.awaitPlace(ctx, &wake); err != nil {
			return err
		}
		before := wake.value
		if err := w.readWakeKey(ctx, &wake); err != nil {
			return err
		}
		if wake.value == before {
			continue
		}
		w.setPlaces(wake)
		if w.places.Load().count(nextPlace) > 0 {
			w.renewSpare(ctx)
		}
	}
}

// awaitPlace waits until the wake key is worth watching. Only the client's own calls can add it
// to a queue, so it sends no requests while it has no place. It also pauses briefly while all its
// waiters have their turn, because they are about to leave the queue.
func (w *watcher) awaitPlace(ctx context.Context, wake *wakeKey) error {
	var pause <-chan time.Time
	if p := *w.places.Load(); p.count(turnPlace) < len(p) {
		return nil
	} else if len(p) > 0 {
		pause = time.After(queueSettle)
	}
	select {
	case <-pause:
	case <-w.queued:
		if written := w.written.Load(); written.index > wake.index {
			*wake = *written
			wake.listing = w.listing.latest.Load()
			w.setPlaces(*wake)
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (w *watcher) setPlaces(wake wakeKey) {
	w.handover.Store(parseHandover(wake))
	now := parsePlaces(wake.value)
	if before := *w.places.Swap(&now); !maps.Equal(before, now) {
		now.notify(before, w.notify)
		w.moved.raise()
	}
}

// readWakeKey updates wake. Unless its index is 0, it first waits for a possible change, on a
// dedicated connection if a watch slot is free and through the shared listing otherwise.
func (w *watcher) readWakeKey(ctx context.Context, wake *wakeKey) (err error) {
	key := wakeKeysDir(w.key) + w.clientID
	var pairs api.KVPairs
	next := wakeKey{listing: w.listing.latest.Load()}
	switch {
	case fitsInURL(w.key) && w.wakeSlots.tryAcquire():
		defer w.wakeSlots.release()
		pairs, _, err = w.listChanged(ctx, key, wake.index)
	case wake.index > 0:
		if next.listing, err = w.nextListing(ctx, wake); err != nil {
			return err
		}
		if next.listing.index >= wake.index {
			pairs = next.listing.own[key]
			break
		}
		fallthrough // the listing was overtaken, or the cluster has lost data
	default:
		pairs, err = w.poll(ctx, w.reads, key)
	}
	if len(pairs) > 0 {
		next.value, next.index = string(pairs[0].Value), pairs[0].ModifyIndex
	}
	*wake = next
	return err
}

// wakeListing holds this client's wake keys for all locks. It is immutable.
type wakeListing struct {
	own        map[string]api.KVPairs
	index      uint64
	received   time.Time
	superseded chan struct{} // closed when there is a newer listing
}

// sharedListing lets any number of watchers share one blocking query. One of the waiting
// watchers sends it, so no goroutine outlives the watches.
type sharedListing struct {
	sender slots
	latest atomic.Pointer[wakeListing]
}

func newSharedListing() *sharedListing {
	l := &sharedListing{sender: make(slots, 1)}
	l.latest.Store(&wakeListing{superseded: make(chan struct{})})
	return l
}

// nextListing waits for a listing that is newer than wake.listing.
func (s *Store) nextListing(ctx context.Context, wake *wakeKey) (*wakeListing, error) {
	previous := wake.listing
	select {
	case s.listing.sender <- struct{}{}:
		defer s.listing.sender.release()
	case <-previous.superseded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if latest := s.listing.latest.Load(); latest != previous {
		return latest, nil
	}
	if !delay.Sleep(ctx, listingInterval-time.Since(previous.received)) {
		return nil, ctx.Err()
	}
	pairs, index, err := s.listChanged(ctx, wakeDir, previous.index)
	if err != nil {
		return nil, err
	}
	next := &wakeListing{own: map[string]api.KVPairs{}, index: index, received: time.Now(), superseded: make(chan struct{})}
	for i, pair := range pairs {
		if strings.HasSuffix(pair.Key, s.clientID) {
			next.own[strings.TrimPrefix(pair.Key, s.prefix)] = pairs[i : i+1]
		}
	}
	s.listing.latest.Store(next)
	close(previous.superseded)
	return next, nil
}
