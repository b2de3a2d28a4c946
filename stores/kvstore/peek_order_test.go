package kvstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// peekRace is the driver of a client whose lock changes during a peek. Two readers hold the lock.
type peekRace struct {
	*peeking
	t             *testing.T
	client, other *kvstore.Store
	first, second quorum.Request
	lag           time.Duration // of the server's clock

	duringPeek []raceStep    // run once, during the client's next peek
	peeked     kvstore.Item  // the result of that peek for its last key
	peekErr    error         // the result of every later peek, if set
	afterWrite []raceStep    // run once, between the client's next write and the read that follows it
	delivery   chan struct{} // if set, the response to that write waits for it
}

type raceStep func(*peekRace)

func newPeekRace(t *testing.T) *peekRace {
	r := &peekRace{t: t, first: request("k"), second: request("k")}
	server := memkv.New(func() time.Time { return time.Now().Add(-r.lag) })
	r.peeking = &peeking{pooledPipeline: pooledPipeline{newPool(server, ms, ms, 0)}}
	r.client, r.other = open(t, "s0", r, kvstore.Config{}), open(t, "s0", server, kvstore.Config{})
	r.client.StopCleaning()
	r.other.StopCleaning()
	initStore(t, r.client)
	time.Sleep(2 * time.Second) // the record would change if the clock went back beyond its creation
	for _, reader := range []*quorum.Request{&r.first, &r.second} {
		reader.Mode, reader.TTL = quorum.ModeShared, ttl/4
		_, err := r.client.Acquire(t.Context(), *reader)
		check(t, err)
	}
	return r
}

func (r *peekRace) run(steps []raceStep) {
	for _, step := range steps {
		time.Sleep(20 * ms) // longer than the lead of an estimate
		step(r)
	}
}

func (r *peekRace) PeekItems(ctx context.Context, keys ...string) ([]kvstore.Item, error) {
	steps := r.duringPeek
	r.duringPeek = nil
	switch {
	case steps != nil:
		r.run(steps)
		return append(make([]kvstore.Item, len(keys)-1), r.peeked), nil
	case r.peekErr != nil:
		return nil, r.peekErr
	}
	return r.peeking.PeekItems(ctx, keys...)
}

func (r *peekRace) PutGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error) {
	version, err := r.Put(ctx, key, value, expect)
	check(r.t, err)
	steps := r.afterWrite
	r.afterWrite = nil
	r.run(steps)
	items, status, err := r.Get(ctx, keys...)
	if delivery := r.delivery; delivery != nil {
		r.delivery = nil
		<-delivery
	}
	return version, items, status, err
}

func (r *peekRace) renewThrough(s *kvstore.Store) {
	r.first.TTL += ttl / 5 // otherwise it would write nothing after the clock went back
	_, err := s.Extend(r.t.Context(), r.first)
	check(r.t, err)
}

func (r *peekRace) renew()         { r.renewThrough(r.client) }
func (r *peekRace) otherRenews()   { r.renewThrough(r.other) }
func (r *peekRace) otherReleases() { check(r.t, r.other.Release(r.t.Context(), r.second)) }

func (r *peekRace) peek() {
	items, _, err := r.Driver.Get(r.t.Context(), kvstore.LockKey("k"))
	check(r.t, err)
	r.peeked = items[0]
}

// checkCache fails unless the client has cached the current version, which lets it release in one request.
func (r *peekRace) checkCache() {
	r.t.Helper()
	before := r.requests.Load()
	check(r.t, r.client.Release(r.t.Context(), r.first))
	if n := r.requests.Load() - before; n != 1 {
		r.t.Errorf("the next release took %d requests, want 1", n)
	}
}

func TestCacheKeepsTheLaterVersionAfterAPeek(t *testing.T) {
	peek, renew := (*peekRace).peek, (*peekRace).renew
	otherRenews, otherReleases := (*peekRace).otherRenews, (*peekRace).otherReleases
	renewAround := func(steps ...raceStep) raceStep {
		return func(r *peekRace) {
			r.afterWrite = steps
			renew(r)
		}
	}
	repeat := func(steps ...raceStep) raceStep { return func(r *peekRace) { r.duringPeek = steps } }
	read := func(r *peekRace) {
		_, err := r.client.Inspect(r.t.Context(), r.first)
		check(r.t, err)
	}
	setClockBack := func(d time.Duration) raceStep {
		return func(r *peekRace) {
			r.lag += d
			for _, s := range []*kvstore.Store{r.client, r.other} {
				_, err := s.Inspect(r.t.Context(), request("unused")) // corrects the estimate
				check(r.t, err)
			}
		}
	}
	// After a small step back, versions keep the same time, as they do after an estimate that was ahead.
	stopTime, reverseTime := setClockBack(500*ms), setClockBack(1500*ms)
	for name, steps := range map[string][]raceStep{
		"own write":                            {peek, renew},
		"own write during each peek":           {peek, renew, repeat(renew, peek)},
		"own write, then another":              {peek, renew, otherRenews},
		"two own writes, equal times":          {stopTime, peek, renew, renew},
		"two own writes, earlier time":         {reverseTime, peek, renew, renew},
		"own write after another, equal times": {stopTime, otherRenews, peek, renew},
		"read after own write, equal times":    {stopTime, renewAround(peek, otherRenews)},
		"read of a renewal":                    {otherRenews, peek, otherRenews, read},
		"read of a renewal, equal times":       {stopTime, otherRenews, peek, otherRenews, read},
		"read of a release, equal times":       {stopTime, otherRenews, peek, otherReleases, read},
		"peek at a renewal":                    {renew, otherRenews, peek},
		"peek at a renewal, equal times":       {stopTime, renew, otherRenews, peek},
		"peek at a renewal, earlier time":      {renew, reverseTime, otherRenews, peek},
		"peek at a release, equal times":       {stopTime, renew, otherReleases, peek},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPeekRace(t)
				r.duringPeek = steps
				check(t, r.client.Peek(t.Context(), "k"))
				r.checkCache()
			})
		})
	}
}

func TestCombinedPeekDoesNotReplaceALaterWriteOfAnotherKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPeekRace(t)
		r.duringPeek = []raceStep{(*peekRace).peek, (*peekRace).renew}
		check(t, r.client.Peek(t.Context(), "unused", "k"))
		r.checkCache()
	})
}

func TestPeekReplacesTheLateResponseToAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPeekRace(t)
		delivery := make(chan struct{})
		r.delivery = delivery
		go r.renew()
		time.Sleep(20 * ms)
		r.otherReleases()
		check(t, r.client.Peek(t.Context(), "k"))

		r.duringPeek = []raceStep{(*peekRace).peek, func(*peekRace) {
			close(delivery)
			synctest.Wait()
		}}
		check(t, r.client.Peek(t.Context(), "k"))
		r.checkCache()
	})
}

func TestCacheKeepsTheClientsWriteIfARepeatedPeekFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPeekRace(t)
		r.peekErr = context.DeadlineExceeded
		r.duringPeek = []raceStep{(*peekRace).peek, (*peekRace).renew}
		check(t, r.client.Peek(t.Context(), "k"))
		r.checkCache()
	})
}

// The result of a repeated peek is not withheld, so a release that only it shows may be uncommitted.
func TestPollReadsBeforeItAnnouncesAReleaseThatOnlyARepeatedPeekShows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPeekRace(t)
		var announced atomic.Int64 // the count of requests at that time
		go func() {
			_ = r.client.Watch(t.Context(), r.first, func(w quorum.Wake) {
				if w.Kind == quorum.WakeChanged {
					announced.Store(r.requests.Load())
				}
			})
		}()
		synctest.Sleep(20 * ms) // a holder's next poll follows after a second

		var released int64
		r.duringPeek = []raceStep{(*peekRace).peek, func(r *peekRace) {
			r.renew()
			r.otherReleases()
			released = r.requests.Load()
		}}
		check(t, r.client.Peek(t.Context(), "k"))
		if got := announced.Load(); got != released+1 {
			t.Errorf("the release was announced after request %d, want %d", got, released+1)
		}
	})
}

func TestPeekIsNotRepeatedIfTheOrderIsKnown(t *testing.T) {
	for name, write := range map[string]raceStep{
		"unchanged cache": (*peekRace).otherRenews,
		"equal versions":  (*peekRace).renew,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newPeekRace(t)
			r.duringPeek = []raceStep{write, (*peekRace).peek}
			check(t, r.client.Peek(t.Context(), "k"))
			if n := r.peeks.Load(); n != 0 {
				t.Errorf("%s: %d further peeks, want none", name, n)
			}
		})
	}
}
