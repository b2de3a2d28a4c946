package kvstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/stores/kvstore"
)

const patience = 20 * time.Second

// A section calls work while it holds a lock or a slot.
type section func(ctx context.Context, l *quorum.Locker, key string, work func(), options ...quorum.Option) error

func withLock(ctx context.Context, l *quorum.Locker, key string, work func(), options ...quorum.Option) error {
	return l.Do(ctx, key, func(context.Context, *quorum.Lease) error { work(); return nil }, options...)
}

func withSlot(ctx context.Context, l *quorum.Locker, key string, work func(), options ...quorum.Option) error {
	slots, err := l.Slots(key, 1)
	if err != nil {
		return err
	}
	slot, err := slots.Acquire(ctx, options...)
	if err != nil {
		return err
	}
	work()
	return slot.Release(ctx)
}

var sections = map[string]section{"lock": withLock, "slot": withSlot}

// keepBusy calls f in n loops until stop is called.
func keepBusy(t *testing.T, n int, f func(ctx context.Context, i int) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	for i := range n {
		loops.Go(func() {
			for ctx.Err() == nil {
				if err := f(ctx, i); err != nil && !errors.Is(err, context.Canceled) {
					t.Error(err)
					return
				}
			}
		})
	}
	time.Sleep(300 * ms)
	return func() { cancel(); loops.Wait() }
}

// askForGaps requests the longest gaps of the key "k" as often as the store allows, until stop is called.
func askForGaps(t *testing.T, server kvstore.Driver) (stop func()) {
	asker := open(t, "s0", server, kvstore.Config{})
	return keepBusy(t, 1, func(ctx context.Context, _ int) error {
		asker.AskForGap(ctx, "k", time.Second)
		return sleep(ctx, 10*ms)
	})
}

// The busy clients write the lock several times during each round trip of the waiter, and never stop.
func TestClientsThatLockInALoopDoNotStarveAWaiter(t *testing.T) {
	soak.Long(t)
	for name, do := range sections {
		for _, c := range []struct {
			clients, goroutines int
			distance            time.Duration
			pipeline            bool
		}{{1, 1, 20 * ms, true}, {1, 1, 20 * ms, false}, {1, 1, 150 * ms, true}, {1, 2, 60 * ms, true}, {2, 2, 20 * ms, true}, {5, 5, 20 * ms, true}} {
			synctest.Test(t, func(t *testing.T) {
				server := initialized(t)
				busy, waiter := remoteClients(t, server, c.clients, 2*ms, c.pipeline), remoteClients(t, server, 1, c.distance, c.pipeline)[0]
				defer keepBusy(t, c.goroutines, func(ctx context.Context, i int) error {
					return do(ctx, busy[i%c.clients], "k", func() { time.Sleep(5 * ms) })
				})()
				began := time.Now()
				if err := do(t.Context(), waiter, "k", func() {}, quorum.Wait(patience)); err != nil {
					t.Errorf("%s, %v: the waiter starved: %v", name, c, err)
				}
				t.Logf("%s, %v: the waiter was served after %v", name, c, time.Since(began))
			})
		}
	}
}

// The waiters compete for the store's one gap.
func TestWaitersForSeveralBusyLocksAreAllServed(t *testing.T) {
	soak.Long(t)
	const keys = 4
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		busy := remoteClients(t, server, 1, 2*ms, true)[0]
		waiters := append(remoteClients(t, server, keys-1, 20*ms, true), remoteClients(t, server, 1, 60*ms, true)...)
		defer keepBusy(t, keys, func(ctx context.Context, i int) error {
			return withLock(ctx, busy, fmt.Sprint(i), func() { time.Sleep(10 * ms) })
		})()
		began := time.Now()
		together(t, keys, func(i int) error { return waiters[i].Do(t.Context(), fmt.Sprint(i), nothing, quorum.Wait(2*patience)) })
		t.Logf("all were served after %v", time.Since(began))
	})
}

// keepReading takes shared locks until stop is called. The releases continue for up to 120 ms after a gap has begun.
func keepReading(t *testing.T, server kvstore.Driver) (stop func()) {
	l := remoteClients(t, server, 1, 4*ms, true)[0]
	return keepBusy(t, 20, func(ctx context.Context, _ int) error {
		return withLock(ctx, l, "k", func() { time.Sleep(40*ms + rand.N(80*ms)) }, quorum.Shared())
	})
}

func TestReadersInALoopDoNotStarveAWriter(t *testing.T) {
	soak.Long(t)
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		writer := remoteClients(t, server, 1, 30*ms, true)[0]
		defer keepReading(t, server)()
		check(t, writer.Do(t.Context(), "k", nothing, quorum.Wait(patience)))
	})
}

func TestReadersInALoopLetADistantReaderRenew(t *testing.T) {
	soak.Long(t)
	const ttl = 3 * time.Second
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		// The lease's requests carry the deadline of a short wait, which must not apply to its renewals.
		lease, err := remoteClients(t, server, 1, 30*ms, true)[0].Acquire(t.Context(), "k", quorum.Shared(), quorum.TTL(ttl), quorum.Wait(200*ms))
		check(t, err)
		defer keepReading(t, server)()
		time.Sleep(ttl + time.Second)
		check(t, lease.Err())
	})
}

// The clients of another lock are close to the server, and ask for the next gap as soon as the store allows.
func TestGapsOfOneLockDoNotStarveAnother(t *testing.T) {
	soak.Long(t)
	const ttl = 6 * time.Second
	for name, use := range map[string]func(*testing.T, kvstore.Driver, *quorum.Locker){
		"waiter": func(t *testing.T, server kvstore.Driver, distant *quorum.Locker) {
			defer keepReading(t, server)()
			check(t, distant.Do(t.Context(), "k", nothing, quorum.Wait(patience)))
		},
		"renewal": func(t *testing.T, server kvstore.Driver, distant *quorum.Locker) {
			lease, err := distant.Acquire(t.Context(), "k", quorum.Shared(), quorum.TTL(ttl))
			check(t, err)
			defer keepReading(t, server)()
			time.Sleep(ttl)
			check(t, lease.Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := initialized(t)
				near := open(t, "s0", server, kvstore.Config{})
				defer keepBusy(t, 1, func(ctx context.Context, _ int) error {
					near.AskForGap(ctx, "other", 4*ms)
					return sleep(ctx, 10*ms)
				})()
				use(t, server, remoteClients(t, server, 1, 30*ms, true)[0])
			})
		})
	}
}

// longestSection locks a key in a loop for the given time, and returns the longest time that one pass took.
func longestSection(t *testing.T, l *quorum.Locker, key string, length time.Duration) (longest time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(20 * ms) {
		began := time.Now()
		check(t, l.Do(t.Context(), key, nothing))
		longest = max(longest, time.Since(began))
	}
	return longest
}

func TestBusyLockWithoutAWaiterNeverPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if took := longestSection(t, remoteClients(t, initialized(t), 1, 2*ms, true)[0], "k", 3*time.Second); took > 10*ms {
			t.Errorf("a free lock took %v of virtual time", took)
		}
	})
}

func TestGapOfACrashedWaiterEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		l := remoteClients(t, server, 1, 2*ms, true)[0]
		open(t, "s0", server, kvstore.Config{}).AskForGap(t.Context(), "k", time.Second)
		if took := longestSection(t, l, "k", 2*time.Second); took < 100*ms {
			t.Errorf("during the gap, a lock took only %v of virtual time", took)
		}
		if took := longestSection(t, l, "k", 100*ms); took > 10*ms {
			t.Errorf("after 2 s, a lock still took %v of virtual time", took)
		}
	})
}

func TestGapEndsIfTheClockGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		s.now = s.now.Add(time.Minute) // a larger step back would rewrite the record
		s.other.AskForGap(t.Context(), "k", time.Second)
		s.now = s.now.Add(-time.Minute)
		client, began := s.client(s.server), time.Now()
		s.step(client)
		if s.use(client, "k"); time.Since(began) > 0 {
			t.Errorf("the lock paused for %v of virtual time", time.Since(began))
		}
	})
}

// overlapped runs before ahead of each write of the client, which it counts.
type overlapped struct {
	kvstore.Driver
	before func()
	writes int
}

func (d *overlapped) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if d.writes++; d.writes < 10 {
		d.before()
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestRequestsForGapsRepeatNoOtherWrite(t *testing.T) {
	s := newScene(t)
	d := &overlapped{Driver: s.server, before: func() {
		s.now = s.now.Add(400 * ms)
		s.other.AskForGap(t.Context(), "k", ms)
	}}
	r := request("k")
	r.Keep = time.Hour
	_, err := s.client(d).Acquire(t.Context(), r)
	s.check(err)
	_, err = s.client(d).Extend(t.Context(), r)
	s.check(err)
	_, err = s.client(d).Acquire(t.Context(), request("other"))
	s.check(err)
	if d.writes != 3 {
		t.Errorf("two acquisitions and a renewal took %d writes", d.writes)
	}
}

func TestGapDoesNotDelayAnotherLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		defer askForGaps(t, server)()
		if took := longestSection(t, remoteClients(t, server, 1, 2*ms, true)[0], "other", time.Second); took > 10*ms {
			t.Errorf("a free lock took %v of virtual time", took)
		}
	})
}

func TestRequestsForGapsLetADistantClientWriteTheRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		asker, distant := open(t, "s0", server, kvstore.Config{}), open(t, "s0", newPool(server, 100*ms, 100*ms, 0), kvstore.Config{})
		defer keepBusy(t, 1, func(ctx context.Context, _ int) error {
			asker.AskForGap(ctx, "k", ms)
			return sleep(ctx, 10*ms)
		})()
		r := request("")
		r.Limit = 5 * time.Second
		sets, err := distant.Serves(t.Context(), r)
		check(t, err)
		check(t, distant.Serve(t.Context(), r, sets, []quorum.Fingerprint{2}))
	})
}

func TestRequestForAGapHidesNoChangeOfTheRecord(t *testing.T) {
	s := newScene(t)
	s.other.AskForGap(t.Context(), "other", ms)
	client := s.client(&interrupted{s.server, func() {
		s.check(s.other.Serve(t.Context(), request(""), []quorum.Fingerprint{1}, []quorum.Fingerprint{2}))
		s.now = s.now.Add(time.Second)
		s.other.AskForGap(t.Context(), "other", ms)
	}})
	_, err := client.Acquire(t.Context(), request("k"))
	acceptance.WantOutcome(t, err, quorum.OutcomeMismatch)
}

func TestClientsWithAndWithoutGapsShareAStore(t *testing.T) {
	onBothKinds(t, func(s *scene, table *dated) {
		current, earlier := s.client(table), s.client(unaware{table})
		var last int64
		for _, wait := range []time.Duration{time.Second, time.Hour} { // after an hour, the next request rewrites the record
			for _, client := range []*kvstore.Store{earlier, current} {
				current.AskForGap(s.Context(), "k", ms)
				s.now = s.now.Add(wait)
				token := s.use(client, "k")
				if token <= last {
					s.Errorf("token %d follows %d", token, last)
				}
				last = token
			}
		}
	})
}

func TestGapDoesNotFailACallWithLittleTime(t *testing.T) {
	for name, c := range map[string]struct {
		roundTrip, timeout time.Duration
		options            []quorum.Option
	}{
		"CallLimit": {20 * ms, time.Minute, []quorum.Option{quorum.CallLimit(30 * ms), quorum.Wait(0)}},
		"TTL":       {10 * ms, time.Minute, []quorum.Option{quorum.TTL(100 * ms), quorum.CallLimit(100 * ms), quorum.Wait(0)}},
		"Wait":      {2 * ms, time.Minute, []quorum.Option{quorum.Wait(20 * ms)}},
		"context":   {2 * ms, 30 * ms, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := initialized(t)
			l := remoteClients(t, server, 1, c.roundTrip, true)[0]
			defer askForGaps(t, server)()
			for range 10 {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				err := l.Do(ctx, "k", nothing, c.options...)
				cancel()
				if err != nil {
					t.Fatalf("with a short %s: %v", name, err)
				}
			}
		})
	}
}

func TestGapDoesNotDelayAHolder(t *testing.T) {
	const roundTrip = 2 * ms
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		lease, err := remoteClients(t, server, 1, roundTrip, true)[0].Acquire(t.Context(), "k")
		check(t, err)
		defer askForGaps(t, server)()
		began := time.Now()
		check(t, lease.Demote(t.Context()))
		lease, err = lease.Promote(t.Context())
		check(t, err)
		check(t, lease.Extend(t.Context(), 5*time.Second))
		check(t, lease.Release(t.Context()))
		if took := time.Since(began); took > 10*roundTrip {
			t.Errorf("two conversions, a renewal and a release took %v of virtual time", took)
		}
	})
}
