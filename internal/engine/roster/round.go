package roster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
)

// This file runs a round: one check that no store has been replaced by another server with the same name. It reads each
// store's page, which has the server's own number and those that it knows for the others. An exam per store then reaches
// a verdict on whether its grants count. A grant waits for that verdict, so the verdict cannot wait for every store. For
// example, a and b agree and c is slow, so both are accepted after at most 50 ms. If the page of c then shows that b has
// been replaced, b is examined again and rejected, which overturns the round.

const (
	// maxPatience limits how long a verdict waits for further pages once it has those of a quorum. After an outage,
	// another store may be the only one that knows a second server. A store that hangs delays each round that much.
	maxPatience = 50 * time.Millisecond
	// readGrace limits how long Close waits for a store's page.
	readGrace = 250 * time.Millisecond
)

// Round is one comparison of the stores' numbers. It needs one request to each store if they agree.
type Round struct {
	*Roster
	began       clock.Instant
	patient     bool // it waits longer for pages
	leaves      []leaf
	allTried    chan struct{}   // closed once a reading of each store has ended
	enoughRead  context.Context // canceled once verdicts no longer wait for pages; see maxPatience
	stopWaiting context.CancelFunc
	// overturned is set if a store that was accepted is then rejected. No later grant of the round
	// counts then, because it could complete a quorum with that store's.
	overturned atomic.Bool
	publishing chan struct{}         // has an element while publish runs
	second     atomic.Pointer[Round] // see VerifyValues

	state     sync.Mutex // guards the leaves and the following fields
	untried   int
	hasQuorum bool
}

// leaf is what a round knows about one store.
type leaf struct {
	accepted  atomic.Bool
	witnessed atomic.Bool // its verdict is based on its own page and those of a quorum
	exam      *exam       // the latest
	takesPart bool        // it is not known to lack values
	page      *page       // nil until the store has been read
	judged    bool        // a verdict on it has been based on the pages read so far
	own       number      // if judged: its number at the time
	highest   number      // if judged: the highest number that the others had for its name
	announce  number      // what the other stores may learn; zero until the rules have been applied
}

// exam is one attempt to decide whether a store's grants count.
type exam struct {
	repeat bool // it is not the first of its store
	done   chan struct{}
	err    error // why the grants do not count; set before done is closed
}

// ErrUnverified means that a grant must not count, although no dispute about its store is known.
var ErrUnverified = errors.New("a server of this set has been replaced or restored; try again")

func newRound(r *Roster, now clock.Instant) *Round {
	n := len(r.stores)
	round := &Round{Roster: r, began: now, leaves: make([]leaf, n), untried: n, allTried: make(chan struct{}), publishing: make(chan struct{}, 1)}
	round.enoughRead, round.stopWaiting = context.WithCancel(context.Background())
	for i := range round.leaves {
		round.leaves[i].exam, round.leaves[i].takesPart = &exam{done: make(chan struct{})}, r.stores[i] != nil
	}
	return round
}

func (r *Round) start() *Round {
	for i := range r.leaves {
		go r.examine(i, r.latest(i), r.delayClose()) // ends with its calls, which have timeouts, or with Close
	}
	return r
}

func (r *Round) latest(i int) *exam {
	r.state.Lock()
	defer r.state.Unlock()
	return r.leaves[i].exam
}

// Accepts reports whether the grants of a leaf are already known to count.
func (r *Round) Accepts(leaf int) bool {
	return r == nil || r.leaves[leaf].accepted.Load() && !r.overturned.Load()
}

// Verify waits for the verdict on a leaf that has just responded, and returns nil if its grants count.
// If the leaf was down when the round began, it is read again. The error is a [*DisputeError],
// [ErrUnverified] or that of a request.
func (r *Round) Verify(ctx context.Context, leaf int) error {
	if r.Accepts(leaf) {
		return nil
	}
	e := r.latest(leaf)
	err := e.wait(ctx)
	if !isVerdict(err) && ctx.Err() == nil {
		err = r.examineAgain(leaf, e).wait(ctx)
	}
	if err == nil && r.overturned.Load() {
		return ErrUnverified
	}
	return err
}

// Settle waits until the rules have been applied to a leaf with the pages of all stores that respond, however
// slowly. The leaf's quarantine must not end before that, because it may have to start again.
func (r *Round) Settle(leaf int) error {
	if r == nil {
		return nil
	}
	for i := range r.leaves {
		_ = r.latest(i).wait(r.ctx) // an exam of a slow store includes its effect on the leaf
	}
	if err := r.Verify(r.ctx, leaf); !isVerdict(err) {
		return err
	}
	return r.ctx.Err()
}

// isVerdict reports whether an exam has ended with a decision, and not with a failed request.
func isVerdict(err error) bool {
	_, disputed := errors.AsType[*DisputeError](err)
	return err == nil || disputed || errors.Is(err, ErrUnverified)
}

func (e *exam) wait(ctx context.Context) error {
	select {
	case <-e.done:
		return e.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// examineAgain returns an exam of a leaf that is later than previous, and starts it if necessary.
func (r *Round) examineAgain(i int, previous *exam) *exam {
	r.state.Lock()
	defer r.state.Unlock()
	l := &r.leaves[i]
	if l.exam == previous {
		l.exam = &exam{repeat: true, done: make(chan struct{})}
		go r.examine(i, l.exam, r.delayClose()) // ends with its calls, which have timeouts, or with Close
	}
	return l.exam
}

// examine decides on a leaf, and then tells the stores about each other's numbers. It calls allowClose
// when it ends, or once the store has turned out to be slow.
func (r *Round) examine(i int, e *exam, allowClose func()) {
	var once sync.Once
	decide := func(err error) {
		once.Do(func() {
			if wasAccepted := r.leaves[i].accepted.Swap(err == nil); wasAccepted && err != nil {
				r.overturned.Store(true)
			}
			if err == nil && r.leaves[i].witnessed.Load() {
				r.known[i].Store(true)
			}
			e.err = err
			close(e.done)
		})
	}
	grace, cancel := context.WithTimeout(r.ctx, readGrace)
	defer cancel()
	context.AfterFunc(grace, allowClose) // ends immediately
	if takesPart, err := r.read(i, e.repeat); !takesPart {
		r.known[i].Store(true)
		decide(nil)
		return
	} else if err != nil {
		decide(err)
		return
	}
	<-r.enoughRead.Done() // the readings have timeouts
	defer r.delayClose()()
	// If this page has arrived late, the verdicts that it contradicts are revised first.
	for j := range r.leaves {
		if earlier := r.contradicted(j, i); earlier != nil && isVerdict(earlier.wait(r.ctx)) {
			_ = r.examineAgain(j, earlier).wait(r.ctx) // a rejection overturns the round
		}
	}
	decide(r.judge(i, decide))
	r.publish()
}

// read reads the page of a leaf. Locks must work without values, so a store takes no part if it has
// responded to another request after the first reading failed, and still cannot be read.
func (r *Round) read(i int, repeat bool) (takesPart bool, err error) {
	if r.stores[i] != nil {
		_, err = r.update(i, nil)
	}
	r.state.Lock()
	defer r.state.Unlock()
	l := &r.leaves[i]
	unreadable := repeat && l.page == nil && r.ctx.Err() == nil
	if errors.Is(err, lockvalue.ErrUnsupported) || unreadable {
		l.takesPart = false
	}
	if !repeat {
		if r.untried--; r.untried == 0 {
			close(r.allTried)
			r.stopWaiting()
		}
	}
	needsNoReading := func(j int) bool { return r.leaves[j].page != nil || !r.leaves[j].takesPart }
	if !r.hasQuorum && r.client.Set.IsQuorum(needsNoReading) {
		r.hasQuorum = true
		time.AfterFunc(min(r.client.Request.Limit/4, maxPatience), r.stopWaiting) // ends immediately
	}
	return l.takesPart, err
}

// contradicted returns the latest exam of a leaf if a store that has responded late could change its verdict.
// Only a store that has yet to be judged counts as late, so two exams never wait for each other.
func (r *Round) contradicted(leaf, late int) *exam {
	r.state.Lock()
	defer r.state.Unlock()
	l, witness := &r.leaves[leaf], &r.leaves[late]
	if !l.judged || witness.judged {
		return nil
	}
	known := witness.page.Names[r.names[leaf]]
	supersedes := l.highest.before(known) && known != l.own
	mayBreakTie := !l.accepted.Load() && !known.isZero() && known == l.own
	if supersedes || mayBreakTie || r.conflict(leaf, late) {
		return l.exam
	}
	return nil
}

// update reads the page of a leaf, and writes it if edit is not nil and changes it.
func (r *Round) update(i int, edit func(*page)) (page, error) {
	store := r.stores[i]
	if r.patient {
		store = lockvalue.Patient(store)
	}
	p, err := lockvalue.UpdateRoster(r.ctx, store, edit)
	if err == nil {
		r.state.Lock()
		defer r.state.Unlock()
		r.leaves[i].page = &p
	}
	return p, err
}
