package kvstore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// scene is one server with a manual clock, and a client that has initialized it.
type scene struct {
	*testing.T
	now    time.Time
	server *memkv.Driver
	other  *kvstore.Store
}

func newScene(t *testing.T) *scene {
	s := &scene{T: t, now: origin}
	s.server = memkv.New(func() time.Time { return s.now })
	s.other = s.client(s.server)
	s.check(s.other.Raise(t.Context(), request(""), quorum.Raise{Quarantine: s.step(s.other).Quarantine, Fresh: true}))
	return s
}

// client returns a store whose own clock is frozen, so that all its estimates are too low.
func (s *scene) client(d kvstore.Driver) *kvstore.Store {
	store := open(s, "a", d, kvstore.Config{Clock: &clock.Manual{}})
	store.StopCleaning()
	return store
}

func (s *scene) check(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s *scene) step(store *kvstore.Store) quorum.Step {
	step, err := store.ReadStep(s.Context(), request(""))
	s.check(err)
	return step
}

// use acquires and releases a key, and returns the token.
func (s *scene) use(store *kvstore.Store, key string) int64 {
	s.Helper()
	r := request(key)
	g, err := store.Acquire(s.Context(), r)
	s.check(err)
	s.check(store.Release(s.Context(), r))
	return g.Token
}

// clean returns the number of deleted locks.
func (s *scene) clean() int {
	before := len(list(s, s.server, "lock."))
	s.check(s.other.Clean(s.Context()))
	return before - len(list(s, s.server, "lock."))
}

func request(key string) quorum.Request {
	r := quorum.Request{Key: key, TTL: ttl, MaxTTL: ttl, Set: 1, Owner: quorum.Owner{Attempt: 1}}
	_, _ = rand.Read(r.Owner.ID[:])
	return r
}

// delaying fails every write, and keeps the last one for later.
type delaying struct {
	kvstore.Driver
	deliver func()
}

func (d *delaying) Put(_ context.Context, key string, value []byte, expect string) (string, error) {
	d.deliver = func() { _, _ = d.Driver.Put(context.Background(), key, value, expect) }
	return "", context.DeadlineExceeded
}

// recreateAfterCleanup lets a delayed write create the lock "k" with an outdated counter, and returns its last token.
func recreateAfterCleanup(t *testing.T, s *scene) (last int64) {
	s.use(s.other, "k")
	last = s.use(s.other, "k")
	s.now = origin.Add(3 * time.Minute)
	slow := &delaying{Driver: s.server}
	client := s.client(slow)
	s.step(client) // it now has the record, and guesses that the lock does not exist
	if _, err := client.Acquire(t.Context(), request("k")); quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
		t.Fatalf("Acquire = %v, want an unknown outcome", err)
	}
	s.now = origin.Add(11 * time.Minute)
	if s.step(s.other); s.clean() != 1 {
		t.Fatal("the idle lock was not deleted")
	}
	slow.deliver()
	return last
}

func TestDelayedCreationAfterCleanupRepeatsNoToken(t *testing.T) {
	s := newScene(t)
	last := recreateAfterCleanup(t, s)
	if token := s.use(s.other, "k"); token <= last {
		t.Errorf("token %d after %d", token, last)
	}
}

func TestCachedRecordYieldsNoTokenBelowTheBase(t *testing.T) {
	s := newScene(t)
	stale := s.client(s.server)
	base := s.use(stale, "k") + 1000
	s.check(s.other.Raise(t.Context(), request(""), quorum.Raise{Ceiling: base}))
	if token := s.use(stale, "k"); token <= base {
		t.Errorf("token %d after a raise to %d", token, base)
	}
}

func TestCachedRecordYieldsNoVoteForAFormerSet(t *testing.T) {
	s := newScene(t)
	stale := s.client(s.server)
	s.use(stale, "k")
	s.check(s.other.Serve(t.Context(), request(""), []quorum.Fingerprint{1}, []quorum.Fingerprint{2}))
	_, err := stale.Acquire(t.Context(), request("k"))
	if refused := (*quorum.RefusedError)(nil); !errors.As(err, &refused) || refused.Outcome != quorum.OutcomeMismatch || refused.Clean {
		t.Errorf("Acquire = %v, want a mismatch that requires a release", err)
	}
}

func TestDelayedRecordDoesNotSkipAQuarantine(t *testing.T) {
	s := newScene(t)
	s.server.Wipe()
	slow := &delaying{Driver: s.server}
	_, _ = s.client(slow).ReadStep(t.Context(), request(""))
	s.step(s.other)
	s.now = s.now.Add(time.Hour) // in which the store recovers and votes
	s.server.Wipe()
	slow.deliver()
	if step := s.step(s.other); step.Over {
		t.Errorf("ReadStep right after a data loss = %+v", step)
	}
}

func TestCleanupUsesTheStoredStep(t *testing.T) {
	s := newScene(t)
	last := s.use(s.other, "k")
	s.now = origin.Add(11 * time.Minute)
	s.clean()
	s.now = origin
	if token := s.use(s.client(s.server), "k"); token <= last {
		t.Errorf("token %d after %d", token, last)
	}
}

// rewinding is a driver whose reads report a fixed time, if one is set.
type rewinding struct {
	kvstore.Driver
	time time.Time
}

func (d *rewinding) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	items, status, err := d.Driver.Get(ctx, keys...)
	if !d.time.IsZero() {
		status.Time = d.time
	}
	return items, status, err
}

func TestLowEstimateShortensNoVote(t *testing.T) {
	s := newScene(t)
	d := &rewinding{Driver: s.server}
	stale := s.client(d)
	s.now = s.now.Add(time.Minute)
	first, second := request("k"), request("k")
	first.Mode, second.Mode = quorum.ModeShared, quorum.ModeShared
	_, err := s.other.Acquire(t.Context(), first)
	s.check(err)
	d.time = origin // the client caches the current lock together with an old time
	_, err = stale.Inspect(t.Context(), second)
	s.check(err)
	d.time = time.Time{}
	_, err = stale.Acquire(t.Context(), second)
	s.check(err)
	s.check(stale.Release(t.Context(), second))
	if _, err := s.other.Acquire(t.Context(), request("k")); !errors.Is(err, quorum.ErrHeld) {
		t.Errorf("Acquire while a reader holds the key = %v", err)
	}
}

func TestHighEstimateExpiresNoVote(t *testing.T) {
	s := newScene(t)
	fast := &clock.Manual{}
	client := open(t, "a", s.server, kvstore.Config{Clock: fast})
	_, err := client.Acquire(t.Context(), request("k"))
	s.check(err)
	_, err = client.Inspect(t.Context(), request("k"))
	s.check(err)
	fast.Advance(2 * ttl)
	if _, err := client.Acquire(t.Context(), request("k")); !errors.Is(err, quorum.ErrHeld) {
		t.Errorf("Acquire while the server's clock has not advanced = %v", err)
	}
}

// interrupted calls before ahead of its next write.
type interrupted struct {
	kvstore.Driver
	before func()
}

func (d *interrupted) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if before := d.before; before != nil {
		d.before = nil
		before()
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestWriteThatOverlapsAMembershipChangeHasAnUnknownOutcome(t *testing.T) {
	for _, name := range []string{"value", "convert", "force"} {
		s := newScene(t)
		r := request("k")
		r.Mode, r.Keep = quorum.ModeShared, time.Hour
		_, err := s.other.Acquire(t.Context(), r)
		s.check(err)
		client := s.client(&interrupted{s.server, func() {
			s.check(s.other.Serve(t.Context(), request(""), []quorum.Fingerprint{1}, []quorum.Fingerprint{2}))
		}})
		switch name {
		case "value":
			_, _, err = client.SwapValue(t.Context(), r, "", "x")
		case "convert":
			r.Kind, r.Mode, r.Owner.Attempt = quorum.KindConvert, quorum.ModeExclusive, 2
			_, err = client.Acquire(t.Context(), r)
		case "force":
			r = request("k")
			r.Kind = quorum.KindForce
			_, err = client.Acquire(t.Context(), r)
		}
		if quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
			t.Errorf("%s: the error is %v, want an unknown outcome", name, err)
		}
	}
}

func TestRequestThatBecomesInvalidAfterItsWriteHasAnUnknownOutcome(t *testing.T) {
	s := newScene(t)
	base := s.step(s.other).Clock + 2*core.FloorReach
	s.check(s.other.Raise(t.Context(), request(""), quorum.Raise{Ceiling: base}))
	s.server.Wipe() // without the base, the floor is out of range
	r := request("k")
	r.Floor = base + 1
	_, err := s.other.Acquire(t.Context(), r)
	if written := len(list(t, s.server, "lock.")); written != 1 || quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
		t.Errorf("Acquire = %v and wrote %d locks, want an unknown outcome and one lock", err, written)
	}
}

// A health check with a mistaken name must not reserve the store for that name.
func TestReadsLeaveAnUnusedStoreEmpty(t *testing.T) {
	server := memkv.New(time.Now)
	s := open(t, "mistaken", server, kvstore.Config{})
	_, err := s.Serves(t.Context(), request(""))
	check(t, err)
	_, err = s.Inspect(t.Context(), request("k"))
	check(t, err)
	if items := list(t, server, ""); len(items) > 0 {
		t.Errorf("%d items were written", len(items))
	}
}

func TestWriteToAPromotedReplicaYieldsNoVote(t *testing.T) {
	s := newScene(t)
	stale := s.client(s.server)
	s.use(stale, "k")
	promote := s.server.Replica()
	_, err := s.other.Acquire(t.Context(), request("k"))
	s.check(err)
	promote()
	if _, err := stale.Acquire(t.Context(), request("k")); quorum.OutcomeOf(err) != quorum.OutcomeQuarantined {
		t.Errorf("Acquire after a failover that lost a vote = %v", err)
	}
}

func TestQuarantinesWithTheSameEndDiffer(t *testing.T) {
	s := newScene(t)
	s.server.Wipe()
	first := s.step(s.other).Quarantine
	s.server.Wipe()
	if second := s.step(s.other).Quarantine; second == first {
		t.Errorf("two quarantines have the ID %q", first)
	}
}

func TestUnreadableItemsAreKept(t *testing.T) {
	for _, c := range []struct {
		name, key, data string
		unsupported     bool
	}{
		{"newer lock", kvstore.LockKey("k"), "\x02L", true},
		{"newer record", "store.record", "\x02R", true},
		{"corrupt lock", kvstore.LockKey("k"), "\x01L", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScene(t)
			s.use(s.other, "k")
			items, _, _ := s.server.Get(t.Context(), c.key)
			version, _ := s.server.Put(t.Context(), c.key, []byte(c.data), items[0].Version)
			s.now = s.now.Add(time.Hour)
			for _, store := range []*kvstore.Store{s.other, s.client(s.server)} {
				r := request("k")
				r.Entomb = true
				_, err := store.Acquire(t.Context(), r)
				if err == nil || errors.Is(err, quorum.ErrUnsupported) != c.unsupported || errors.Is(err, quorum.ErrHeld) {
					t.Errorf("Acquire = %v", err)
				}
				_ = store.Release(t.Context(), r)
				_, _ = store.ReadStep(t.Context(), r)
				_ = store.Clean(t.Context())
			}
			if items, _, _ = s.server.Get(t.Context(), c.key); items[0].Version != version {
				t.Errorf("the item was replaced with %q", items[0].Value)
			}
		})
	}
}

func TestFullKeyRejectsOnlyNewOwners(t *testing.T) {
	s := newScene(t)
	acquire := func(r quorum.Request) error {
		_, err := s.other.Acquire(t.Context(), r)
		return err
	}
	waiter := func() quorum.Request {
		r := request("k")
		r.Wait, r.Keep, r.Claim = quorum.WaitTake, time.Minute, time.Second
		return r
	}
	holder, first := request("k"), waiter()
	first.Ticket, first.Label = 1, strings.Repeat("x", 256)
	s.check(acquire(holder))
	_ = acquire(first)
	for range 998 {
		if err := acquire(waiter()); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("Acquire by a waiter = %v", err)
		}
	}
	if err := acquire(waiter()); !errors.Is(err, kvstore.ErrFull) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
		t.Fatalf("Acquire of a full key = %v, want an undelivered ErrFull", err)
	}
	_, err := s.other.Extend(t.Context(), holder)
	s.check(err)
	holder.Entomb = true
	s.check(s.other.Release(t.Context(), holder))
	_ = acquire(waiter()) // the key is full again
	s.check(acquire(first))
	s.check(s.other.Release(t.Context(), first))
	_ = acquire(waiter())
	forced := request("k")
	forced.Kind = quorum.KindForce
	s.check(acquire(forced))
}

// failing fails its reads or its writes.
type failing struct {
	kvstore.Driver
	faults atomic.Pointer[faults]
}

type faults struct{ read, write error }

func (d *failing) inject(f faults) { d.faults.Store(&f) }

func (d *failing) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	if f := d.faults.Load(); f != nil && f.read != nil {
		return nil, kvstore.Status{}, f.read
	}
	return d.Driver.Get(ctx, keys...)
}

func (d *failing) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if f := d.faults.Load(); f != nil && f.write != nil {
		return "", f.write
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func (d *failing) Advice() []string { return []string{"flush every commit"} }

func TestDriverErrorsKeepTheirKindAndGetTheCallsOutcome(t *testing.T) {
	for _, kind := range []error{quorum.ErrUnsupported, quorum.ErrNotWritable, fs.ErrPermission} {
		cause := fmt.Errorf("remedy: %w", kind)
		for name, c := range map[string]struct {
			read, write error
			cached      bool // the call starts with its write
			want        quorum.Outcome
		}{
			"read before any write":       {read: cause, want: quorum.OutcomeUndelivered},
			"write":                       {write: cause, want: quorum.OutcomeUnknown},
			"undelivered write":           {write: quorum.Undelivered(cause), want: quorum.OutcomeUndelivered},
			"undelivered read afterwards": {read: quorum.Undelivered(cause), cached: true, want: quorum.OutcomeUnknown},
			"the same, wrapped":           {read: fmt.Errorf("get: %w", quorum.Undelivered(cause)), cached: true, want: quorum.OutcomeUnknown},
		} {
			s := newScene(t)
			d := &failing{Driver: s.server}
			store := s.client(d)
			if c.cached {
				s.step(store)
			}
			d.inject(faults{c.read, c.write})
			_, err := store.Acquire(t.Context(), request("k"))
			if quorum.OutcomeOf(err) != c.want || !errors.Is(err, kind) || !strings.Contains(err.Error(), `kv store a: acquire "k": `) {
				t.Errorf("%s: Acquire = %v (%v), want the outcome %v and %v", name, err, quorum.OutcomeOf(err), c.want, kind)
			}
		}
	}
}

func TestInspectReportsTheUncertaintyOfItsTime(t *testing.T) {
	s := open(t, "a", memkv.New(time.Now), kvstore.Config{Uncertainty: time.Second})
	if state, err := s.Inspect(t.Context(), request("k")); err != nil || state.Time.IsZero() || state.Uncertainty != time.Second {
		t.Errorf("Inspect = %+v, %v", state, err)
	}
}

func TestStoreReportsAdviceAndCostAndClosesItsClient(t *testing.T) {
	closed, errClose := 0, errors.New("close failed")
	config := kvstore.Config{Cost: 2, Close: func() error { closed++; return errClose }}
	s := open(t, "a", &failing{}, config)
	if s.Limits().Cost != 2 || len(s.Advice()) != 1 {
		t.Errorf("the cost is %d and the advice %q", s.Limits().Cost, s.Advice())
	}
	if _ = s.Close(); !errors.Is(s.Close(), errClose) || closed != 1 {
		t.Errorf("two calls of Close closed the client %d times, or lost its error", closed)
	}
	config.Uncertainty = -1
	if _, err := kvstore.New("a", &failing{}, config); !errors.Is(err, quorum.ErrInvalidOption) || closed != 2 {
		t.Errorf("New = %v, want ErrInvalidOption and a closed client", err)
	}
}
