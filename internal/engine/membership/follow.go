package membership

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file decides when a running client reads the stage of a membership change, so that it moves to the set that the
// stores accept. It reads periodically, on request, and soon after a store has rejected its set. For example, the stores
// stop accepting the old set between two periodic readings. The next renewal is rejected, which triggers a reading, and
// the client moves before its leases expire.
//
// Readings never overlap, so an older one cannot undo a newer one. [core.Locate] decides where each puts the client. The
// Follower stops when the change is complete, or when the program closes the stores that it needs.

// Client is the part of a Locker that a [Follower] controls. Its methods are not called concurrently.
type Client interface {
	// MoveTo makes new operations use the set at a position, and notifies the leases. joint is the
	// fingerprint of the joint set.
	MoveTo(ctx context.Context, p core.Position, joint core.Fingerprint)
	// Announce refreshes the client's marker; see [core.MarkerPrefix]. It does not block.
	Announce(ctx context.Context)
	// StoresClosed reports whether the program has closed the stores to which the client could move from a position.
	StoresClosed(core.Position) bool
	// Finish releases the resources of the sets that the client will not use again.
	Finish(ctx context.Context)
}

// wakeInterval is the minimum interval between readings that rejections trigger. A store that
// missed an earlier change rejects every request.
const wakeInterval = 50 * time.Millisecond

// Follower reads the stage of a change periodically and moves its client accordingly. It has a
// goroutine only while a reading is in progress.
type Follower struct {
	client   Client
	interval time.Duration
	ctx      context.Context // canceled when the Follower has finished or is closed
	cancel   context.CancelFunc
	runs     sync.WaitGroup
	stores   Stores        // belongs to the running goroutine
	state    core.Follower // belongs to the running goroutine

	mu       sync.Mutex
	timer    *time.Timer
	running  bool
	woken    bool          // a store has rejected a request since the last reading began
	readAt   time.Time     // when the last reading ended
	location core.Location // of the last reading
	next     chan struct{} // closed after the next reading; nil if none is requested
}

// NewFollower returns a Follower for a client at the given location. Call Start to begin.
func NewFollower(client Client, stores Stores, at core.Location, interval time.Duration) *Follower {
	f := &Follower{client: client, stores: stores, interval: interval, state: core.Follower{Position: at.Position}, location: at}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

// Start schedules the first periodic reading.
func (f *Follower) Start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.schedule()
}

// schedule requires the caller to hold mu.
func (f *Follower) schedule() {
	if f.timer != nil {
		f.timer.Stop()
	}
	delay := f.interval
	if f.woken {
		delay = min(delay, wakeInterval-time.Since(f.readAt))
	}
	if f.Active() {
		f.timer = time.AfterFunc(delay, func() { f.request() }) // ends immediately; Close stops the timer
	}
}

// Active reports whether the client may still move.
func (f *Follower) Active() bool { return f.ctx.Err() == nil }

// Wake schedules an early reading because a store has rejected the client's set. A reading that is
// in progress may predate the rejection, so another follows it. Wake does not block.
func (f *Follower) Wake() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.woken {
		return
	}
	f.woken = true
	if !f.running {
		f.schedule()
	}
}

// Refresh waits until a reading that began after the call has been applied, and returns its result.
// If the Follower has finished, it returns the last result. If ctx is done first, the status is
// unknown.
func (f *Follower) Refresh(ctx context.Context) core.Location {
	select {
	case <-f.request():
	case <-f.ctx.Done():
	case <-ctx.Done():
		return core.Location{}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.location
}

// RequestReading is like Refresh, but does not wait for the reading.
func (f *Follower) RequestReading() { f.request() }

// request requests a reading. Concurrent requests share one.
func (f *Follower) request() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.next == nil {
		f.next = make(chan struct{})
	}
	if !f.running && f.Active() {
		f.running = true
		f.runs.Go(f.run) // ends when no reading is requested; Close waits for it
	}
	return f.next
}

func (f *Follower) run() {
	for done := f.takeRequest(); done != nil; done = f.takeRequest() {
		f.read()
		close(done)
		switch at := f.state.Position; {
		case !f.Active(): // it was closed during the reading
		case f.state.Done() || f.client.StoresClosed(at):
			f.client.Finish(f.ctx)
			f.cancel()
		case at != core.PositionOld:
			f.client.Announce(f.ctx)
		}
	}
}

// takeRequest returns the channel of the requested reading. If there is none, it schedules the next
// reading and returns nil.
func (f *Follower) takeRequest() (done chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.next == nil || !f.Active() {
		f.running, f.readAt = false, time.Now()
		f.schedule()
		return nil
	}
	done, f.next = f.next, nil
	f.woken = false
	return done
}

// read reads the stage and moves the client.
func (f *Follower) read() {
	before, s := f.state.Position, &f.stores
	r := s.poll(f.ctx, before)
	if !f.Active() {
		return
	}
	f.state.Observe(r.Location)
	// If the two sets differ in MaxTTL, the joint set has two possible fingerprints; see Stores.OtherJoint. A client
	// that began to follow before the change did has had to guess, and now adopts the one that the stores serve.
	otherJointInUse := r.Joint != s.Change.Joint && r.Served() && r.Position != core.PositionNew
	if otherJointInUse {
		s.Change.Joint, s.OtherJoint = r.Joint, s.Change.Joint
	}
	if otherJointInUse || f.state.Position != before {
		f.client.MoveTo(f.ctx, f.state.Position, s.Change.Joint)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.location = r.Location
}

// Close stops the Follower and waits for the reading in progress, whose calls it cancels.
func (f *Follower) Close() {
	f.mu.Lock()
	f.cancel()
	f.schedule()
	f.mu.Unlock()
	f.runs.Wait()
}
