package consulstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

const frozenTime model.Time = 1_764_000_060_000_000

// frozen returns a store for which no time passes, and the number of its requests.
func frozen(t *testing.T, addr string) (*consulstore.Store, *counter) {
	c, requests := countedClient(t, addr)
	s := store(t, c)
	freeze(s)
	return s, requests
}

func freeze(s *consulstore.Store) {
	s.SetClock(&clock.Manual{})
	s.SetWall(func() time.Time { return time.UnixMicro(int64(frozenTime)) })
}

// oneKey is a model backend for a single key, at frozenTime.
type oneKey struct {
	modelstore.Backend
	record model.Record
	name   model.KeyState
}

func (k *oneKey) Update(_ context.Context, _ string, f func(*model.Record, *model.KeyState, model.Time)) error {
	f(&k.record, &k.name, frozenTime)
	return nil
}

// differential sends the same requests for one key to Consul and to the model.
type differential struct {
	t       *testing.T
	key     string
	state   *oneKey
	model   quorum.Store
	callers map[quorum.OwnerID]caller
	watches []func(context.Context) error // run after each release
}

type caller struct {
	store   quorum.Store
	request quorum.Request
}

func newDifferential(t *testing.T, key string, limits quorum.Limits) *differential {
	state := &oneKey{record: model.NewRecord("a", "run", frozenTime)}
	return &differential{t, key, state, modelstore.New("a", limits, "", state), map[quorum.OwnerID]caller{}, nil}
}

// waiter returns a new caller that joins the end of the queue.
func (d *differential) waiter(s quorum.Store) caller {
	r := longRequest(d.key)
	r.Wait, r.Ticket, r.Claim, r.Limit = quorum.WaitTake, int64(len(d.callers)+1), time.Minute, time.Minute
	return caller{s, r}
}

func (d *differential) compare(c caller, verb string, send func(quorum.Store) (quorum.Grant, error)) {
	d.callers[c.request.Owner.ID] = c
	describe := func(g quorum.Grant, err error) string {
		if r, ok := errors.AsType[*quorum.RefusedError](err); ok {
			return fmt.Sprint(r.Outcome, r.Rank, r.Counter, r.Clean, r.Forced)
		}
		return fmt.Sprint(g.Token, g.Mode, g.Readers, g.Previous, err)
	}
	if got, want := describe(send(c.store)), describe(send(d.model)); got != want {
		d.t.Errorf("%s %s with ticket %d: Consul returned %s, the model %s", verb, d.key, c.request.Ticket, got, want)
	}
}

func (d *differential) acquire(c caller) {
	d.compare(c, "acquire", func(s quorum.Store) (quorum.Grant, error) { return s.Acquire(d.t.Context(), c.request) })
}

func (d *differential) release(c caller) {
	d.compare(c, "release", func(s quorum.Store) (quorum.Grant, error) {
		return quorum.Grant{}, s.Release(d.t.Context(), c.request)
	})
	for _, watch := range d.watches {
		if err := watch(d.t.Context()); err != nil {
			d.t.Error(err)
		}
	}
}

func (d *differential) holder() caller {
	return d.callers[quorum.OwnerID(d.state.name.Votes[0].Owner.ID)]
}
func (d *differential) queued(i int) caller {
	return d.callers[quorum.OwnerID(d.state.name.Queue[i].Owner.ID)]
}

// walk passes the lock around among some waiters, which makes clients use remembered state,
// and interleaves requests that invalidate that state.
func (d *differential) walk(random *rand.Rand, clients []quorum.Store, waiters, steps int) {
	name, last := &d.state.name, clients[0]
	for step := 0; step < steps && !d.t.Failed(); step++ {
		other := d.waiter(clients[random.IntN(len(clients))])
		late := step > steps*3/4 // tombstones and takeovers disable predictions for good
		switch n := random.IntN(30); {
		case n < 2:
			other.request.Mode = []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared}[n]
			d.acquire(other)
		case n == 2:
			other.request.Wait = quorum.WaitNone
			d.acquire(other)
		case n == 3 && len(name.Queue) > 0:
			d.release(d.queued(random.IntN(len(name.Queue))))
		case n == 4 && late:
			other.request.Wait, other.request.Kind = quorum.WaitNone, quorum.KindForce
			d.acquire(other)
		case n == 5 && late:
			overtaken := caller{last, other.request}
			other.request.Entomb = true
			d.release(other)
			d.acquire(overtaken)
		case n == 6 && len(name.Queue) > 0: // a poll
			polls := d.queued(random.IntN(len(name.Queue)))
			polls.request.Owner.Attempt++
			d.acquire(polls)
		case n == 7: // an older ticket, as from another store of the quorum
			other.request.Ticket -= int64(random.IntN(2 * waiters))
			other.request.Ticket = max(other.request.Ticket, 1)
			d.acquire(other)
		case len(name.Votes)+len(name.Queue) < waiters:
			d.acquire(d.waiter(last))
		case len(name.Votes) > 0:
			last = d.holder().store
			d.release(d.holder())
		default:
			d.acquire(d.queued(0))
		}
	}
}

func TestFastPathsMatchTheModel(t *testing.T) {
	t.Parallel()
	addr := testserver.Consul(t).Addr
	a, _ := frozen(t, addr)
	b, _ := frozen(t, addr)
	declareNew(t, a)
	for name, size := range map[string]struct{ keys, waiters, steps int }{
		"prediction": {1, 1, 120}, "handover": {1, 6, 240}, "inbox": {1, consulstore.InboxSlots + 8, 160}, "batching": {24, 4, 30},
	} {
		t.Run(name, func(t *testing.T) {
			var keys sync.WaitGroup
			for i := range size.keys {
				d := newDifferential(t, name+strconv.Itoa(i), a.Limits())
				if size.keys == 1 && size.waiters > 1 {
					d.watches = append(d.watches, a.FollowWakeKey(d.key), b.FollowWakeKey(d.key))
				}
				random := rand.New(rand.NewPCG(1, uint64(i)))
				keys.Go(func() { d.walk(random, []quorum.Store{a, b}, size.waiters, size.steps*soak.Pick(1, 10)) })
			}
			keys.Wait()
		})
	}
}

// The counts are exact, because the package documentation guarantees the round trips.
func TestFastPathRequests(t *testing.T) {
	t.Parallel()
	addr := testserver.Consul(t).Addr
	s, requests := frozen(t, addr)
	other, _ := frozen(t, addr)
	declareNew(t, s)
	d := newDifferential(t, "k", s.Limits())
	want := func(what string, n int64, send func(caller), c caller) {
		t.Helper()
		requests.n.Store(0)
		if send(c); requests.n.Load() != n {
			t.Errorf("%s took %d requests, want %d", what, requests.n.Load(), n)
		}
	}
	for _, n := range []int64{3, 2, 1} {
		want("reacquiring", n, d.acquire, d.waiter(s))
		d.release(d.holder())
	}
	for _, n := range []int64{3, 2} { // only the first wrong prediction is used
		d.acquire(d.waiter(other))
		d.release(d.holder())
		want("acquiring after another client", n, d.acquire, d.waiter(s))
		d.release(d.holder())
	}
	for range 6 {
		d.acquire(d.waiter(s))
	}
	d.release(d.holder())
	d.acquire(d.queued(0))
	want("a handover", 1, d.release, d.holder())
	want("rejoining the queue", 1, d.acquire, d.waiter(s))
	d.acquire(d.queued(0))
	d.acquire(d.waiter(other))
	want("a handover after another client joined", 1, d.release, d.holder())
	d.acquire(d.queued(0))
	d.release(caller{other, d.queued(1).request})
	want("a handover after the queue changed", 3, d.release, d.holder())
}

// TestReusedSessionCoversTheWholeTTL checks that a renewal is skipped only while the session
// has at least the vote's TTL left.
func TestReusedSessionCoversTheWholeTTL(t *testing.T) {
	_, node := fresh(t)
	c, now := client(t, node.Addr), &clock.Manual{}
	var renewed clock.Instant
	s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		if strings.HasPrefix(r.URL.Path, "/v1/session/") {
			renewed = now.Now()
		}
		return nil, nil
	})
	s.SetClock(now)
	for range 10 {
		r := longRequest("k")
		mustAcquire(t, s, r)
		session, _, err := c.Session().Info(sessionsOf(t, c, "k")[0], nil)
		if err != nil {
			t.Fatal(err)
		}
		ttl, _ := time.ParseDuration(session.TTL)
		if left := ttl - now.Now().Sub(renewed); left < r.TTL || left > r.TTL+time.Second/2 {
			t.Errorf("a vote for %v has a session with %v left", r.TTL, left)
		}
		mustRelease(t, s, r)
		now.Advance(130 * time.Millisecond)
	}
}

// TestWaiterGetsPastAClientThatKeepsReacquiring changes the holder before each of the waiter's
// transactions.
func TestWaiterGetsPastAClientThatKeepsReacquiring(t *testing.T) {
	greedy, node := fresh(t)
	held := longRequest("k")
	mustAcquire(t, greedy, held)
	s := store(t, client(t, node.Addr))
	s.AfterRead(func() {
		mustRelease(t, greedy, held)
		held = longRequest("k")
		mustAcquire(t, greedy, held)
	})
	r := waiter(owner(), 7)
	r.Limit = time.Minute
	if refused := mustWait(t, s, r); refused.Ticket != r.Ticket {
		t.Errorf("the waiter has ticket %d, want %d", refused.Ticket, r.Ticket)
	}
}
