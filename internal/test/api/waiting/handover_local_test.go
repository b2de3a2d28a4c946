package waiting_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
)

// pipeTrip is the round trip of a pipedStore.
const pipeTrip = 10 * time.Millisecond

// pipe is one direction of a connection. It delivers messages in order, after half a round trip.
type pipe struct {
	mu   sync.Mutex
	last time.Time
}

func (p *pipe) send(arrive func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = p.last.Add(time.Nanosecond) // timers of the same instant fire in any order
	if due := time.Now().Add(pipeTrip / 2); due.After(p.last) {
		p.last = due
	}
	time.AfterFunc(time.Until(p.last), arrive)
}

// pipedStore is one client's connection to a memory store.
type pipedStore struct {
	*memstore.Store
	up, down pipe
	onBegin  func(*quorum.Call)
}

func (s *pipedStore) Limits() quorum.Limits {
	limits := s.Store.Limits()
	limits.Lingers = false // a lingering request needs its own connection
	return limits
}

func (s *pipedStore) Begin(c *quorum.Call) bool {
	s.onBegin(c)
	s.up.send(func() {
		var g quorum.Grant
		var err error
		switch c.Verb {
		case quorum.VerbAcquire:
			g, err = s.Acquire(c.Context(), c.Request)
		case quorum.VerbExtend:
			g, err = s.Extend(c.Context(), c.Request)
		default:
			err = s.Release(c.Context(), c.Request)
		}
		s.down.send(func() { c.End(g, err) })
	})
	return true
}

func (s *pipedStore) Watch(ctx context.Context, r quorum.Request, tell func(quorum.Wake)) error {
	return s.Store.Watch(ctx, r, func(w quorum.Wake) {
		s.down.send(func() {
			if ctx.Err() == nil {
				tell(w)
			}
		})
	})
}

// pipedBed is three memory stores, to which each Locker has its own connections.
type pipedBed struct {
	*testbed.Bed
	lockers []*quorum.Locker
	begun   atomic.Int64
	onBegin func(*quorum.Call) // may be nil
}

func inPipedBubble(t *testing.T, f func(t *testing.T, b *pipedBed)) {
	t.Helper()
	testbed.InBubble(t, 3, func(t *testing.T, stores *testbed.Bed) {
		b := &pipedBed{Bed: stores}
		defer func() {
			for _, l := range b.lockers {
				_ = l.Close(context.Background()) // the tests check their own releases
			}
			time.Sleep(time.Second) // the last messages arrive
		}()
		f(t, b)
	})
}

func (b *pipedBed) connect() *quorum.Locker {
	b.T.Helper()
	var members []quorum.Store
	for _, m := range b.Memory {
		members = append(members, &pipedStore{Store: m, onBegin: func(c *quorum.Call) {
			if b.begun.Add(1); b.onBegin != nil {
				b.onBegin(c)
			}
		}})
	}
	l, err := quorum.New(testbed.MustCombine(b.T, quorum.Consensus(), members...), quorum.WithClock(clock.Go()))
	if err != nil {
		b.T.Fatal(err)
	}
	b.lockers = append(b.lockers, l)
	return l
}

// holdFor holds the key "k" for a time, and returns how long the acquisition took.
func (b *pipedBed) holdFor(l *quorum.Locker, hold time.Duration) time.Duration {
	began := time.Now()
	lease, err := l.Acquire(b.T.Context(), "k", quorum.Wait(time.Minute))
	took := time.Since(began)
	if err != nil {
		b.T.Error(err)
		return took
	}
	time.Sleep(hold)
	if err := lease.Release(b.T.Context()); err != nil {
		b.T.Error(err)
	}
	return took
}

// pipeHold is how long the goroutines of circulate hold the lock.
const pipeHold = time.Millisecond

// circulate makes eight goroutines of l take turns until stop is called. locks counts their turns.
func (b *pipedBed) circulate(l *quorum.Locker) (locks *atomic.Int64, stop func()) {
	locks = new(atomic.Int64)
	var stopped atomic.Bool
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for !stopped.Load() {
				b.holdFor(l, pipeHold)
				locks.Add(1)
			}
		})
	}
	return locks, func() {
		stopped.Store(true)
		all.Wait()
	}
}

// wantOneTripPerHandover checks the rate and the cost of the next 50 locks of circulate.
// Both are exact, because docs/reference/performance.md guarantees one round trip, to a quorum of the stores.
func (b *pipedBed) wantOneTripPerHandover(locks *atomic.Int64) {
	b.T.Helper()
	const want, callsPerLock = 50, 4 // an acquisition and a release in two stores
	locksBefore, callsBefore := locks.Load(), b.begun.Load()
	time.Sleep(want * (pipeTrip + pipeHold))
	if got, calls := locks.Load()-locksBefore, b.begun.Load()-callsBefore; got < want-1 || calls > callsPerLock*(want+1) {
		b.T.Errorf("%d locks with %d calls, want %d locks with %d calls each", got, calls, want, callsPerLock)
	}
}

// docs/reference/performance.md guarantees one round trip for a free lock.
func TestFreeKeyTakesOneRoundTripAgainAfterContention(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		l, other := b.connect(), b.connect()
		go b.holdFor(other, 10*pipeTrip) // ends before the next acquisition does
		time.Sleep(2 * pipeTrip)
		if took := b.holdFor(l, 0); took < 5*pipeTrip {
			t.Fatalf("the acquisition took %v, so the key was not contended", took)
		}
		for i := range 10 {
			time.Sleep(200 * time.Millisecond) // often enough to keep the key watched
			if took := b.holdFor(l, 0); i > 0 && took.Round(time.Millisecond) != pipeTrip {
				t.Errorf("acquisition %d after the contention took %v, want %v", i+1, took, pipeTrip)
			}
		}
	})
}

func TestLocalHandoverTakesOneRoundTrip(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		locks, stop := b.circulate(b.connect())
		defer stop()
		time.Sleep(3 * pipeTrip)
		b.wantOneTripPerHandover(locks)
	})
}

// During a long hold, the next waiter joins the stores' queues and watches the key.
func TestLocalHandoverRecoversFromOneLongHold(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		l := b.connect()
		locks, stop := b.circulate(l)
		defer stop()
		b.holdFor(l, 20*pipeTrip)
		time.Sleep(6 * pipeTrip)
		b.wantOneTripPerHandover(locks)
	})
}

// The key is never free between two local holders, so only the stores' queues let another process in.
func TestLocalHandoversDoNotStarveOtherProcesses(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		locks, stop := b.circulate(b.connect())
		defer stop()
		other := b.connect()
		for i := range 22 {
			time.Sleep(10*pipeTrip + time.Duration(i)*pipeTrip/20) // arrive in every phase of a handover
			before := locks.Load()
			took := b.holdFor(other, pipeHold)
			if overtaken := locks.Load() - before; overtaken > 5 || took > 12*pipeTrip {
				t.Errorf("another process waited for %v and %d local holders", took, overtaken)
			}
		}
		time.Sleep(10 * pipeTrip)
		b.wantOneTripPerHandover(locks)
	})
}

// A store can keep the two calls in order only if the Acquire is begun before Followed is closed.
func TestReleaseIsFollowedOnlyForALocalWaiter(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		var mu sync.Mutex
		var calls []string
		var followed <-chan struct{}
		b.onBegin = func(c *quorum.Call) {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case c.Followed != nil:
				calls, followed = append(calls, "followed release"), c.Followed
			case c.Verb == quorum.VerbRelease:
				calls = append(calls, "release")
			case followed != nil && !hasEnded(followed):
				calls = append(calls, "following acquire")
			default:
				calls = append(calls, "acquire")
			}
		}
		l := b.connect()
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() { b.holdFor(l, pipeHold) })
		}
		time.Sleep(pipeTrip + pipeHold + time.Microsecond)
		mu.Lock()
		if !hasEnded(followed) {
			t.Error("Followed is still open after the Acquire has been begun")
		}
		mu.Unlock()
		both.Wait()
		want := []string{"acquire", "followed release", "following acquire", "release"}
		if got := slices.Compact(calls); !slices.Equal(got, want) {
			t.Errorf("calls = %q, want %q", got, want)
		}
	})
}

func hasEnded(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A store that delays a release until Followed is closed must not depend on the releasing goroutine.
func TestFollowedIsClosedWhileTheReleaserIsStalled(t *testing.T) {
	inPipedBubble(t, func(t *testing.T, b *pipedBed) {
		var delayed atomic.Int64
		b.onBegin = func(c *quorum.Call) {
			if c.Followed == nil {
				return
			}
			delayed.Add(1)
			select {
			case <-c.Followed:
			case <-time.After(10 * time.Millisecond):
				t.Error("Followed was not closed")
			}
		}
		l := b.connect()
		go b.holdFor(l, pipeHold) // ends before the second holder does
		synctest.Wait()
		if b.holdFor(l, pipeHold); delayed.Load() == 0 {
			t.Error("no release was followed")
		}
	})
}
