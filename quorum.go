package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// Locker acquires locks in a store or set of stores. It is safe for concurrent use, and a program
// usually needs only one. Close it before exiting to finish rollbacks and release held locks.
type Locker struct {
	current      atomic.Pointer[backend]        // everything that depends on the set of stores; see backend
	home         *backend                       // the set that the Locker was created for, and whose stores it closes
	change       atomic.Pointer[followedChange] // the latest change that it has followed; nil if none
	moves        atomic.Uint32                  // counts its moves between the sets of changes
	changeMu     sync.Mutex                     // serializes writes of current, change and moves
	defaults     settings                       // for calls without options
	configured   atomic.Pointer[settings]       // replaces defaults for new calls after Configure
	processLabel string                         // host, process ID and start time, for labels

	pool         *driver.Pool
	scheduler    *driver.Scheduler
	stragglers   fanout.Stragglers
	reports      eventReports
	acquireLimit driver.Limiter // limits concurrent acquisitions
	releaseLimit driver.Limiter // limits concurrent releases
	leases       *driver.Tracker[*Lease]
	slotLines    slotLines
	closers      atomic.Int32 // calls of Close that still need the stores
}

// New returns a Locker for a single store or for a set created by [Combine] or [Open]. It
// validates the options and performs no I/O.
func New(s Store, options ...Option) (*Locker, error) {
	if isZeroStore(s) {
		return nil, fmt.Errorf("%w: New requires a store", ErrInvalidOption)
	}
	set, ok := s.(*CombinedStore)
	if !ok {
		var err error
		if set, err = Combine(Consensus(), s); err != nil {
			return nil, err
		}
	}
	base, err := defaults().with(options, false)
	if err != nil {
		return nil, err
	}
	return newLocker(backendConfig{set: set, maxTTL: base.maxTTL}, base)
}

// newLocker validates the settings and returns a Locker for the stores in c.
func newLocker(c backendConfig, s settings) (*Locker, error) {
	if err := s.check(&c); err != nil {
		return nil, err
	}
	pool := &driver.Pool{}
	l := &Locker{
		defaults: s, processLabel: display.Process(), pool: pool, scheduler: driver.NewScheduler(s.clock, pool),
		acquireLimit: make(driver.Limiter, s.inFlight), releaseLimit: make(driver.Limiter, s.inFlight),
		leases: driver.NewTracker(func(lease *Lease) *int32 { return &lease.listIndex }),
	}
	l.reports.Add(s.observe)
	l.home = newBackend(l, c)
	l.current.Store(l.home)
	return l, nil
}

// backend returns the Locker's connection to its stores, or nil if l was not created by [New]. An
// operation that contacts the stores obtains it from onCurrentSet instead.
func (l *Locker) backend() *backend {
	if l == nil {
		return nil
	}
	return l.current.Load()
}

// Acquire acquires the lock on key. While another owner holds it or too few stores respond,
// Acquire retries until ctx is done or [Wait] elapses. ctx bounds only the wait, not the lease.
// Exactly one of the results is nil.
//
// Keys are compared byte by byte, so "job" and "job\r" are different locks. Leading or trailing
// whitespace is probably unintended: it is reported as [EventAdvice], and the CLI rejects it.
//
// The error matches [ErrHeld] if another owner holds the lock and [ErrNoQuorum] if too few stores
// responded. It also matches ctx's error if ctx ended the wait, or [context.DeadlineExceeded] if
// Wait did. If ctx is already done, no store is contacted and only its error is returned.
// [ErrMismatch], [ErrExpired], [ErrClosed] and [ErrInvalidKey] are returned immediately. A failed
// acquisition is rolled back.
//
// Each Acquire is a separate owner, so it also waits for locks held by the same process. If ctx
// derives from the lease that holds key, as inside [Locker.Do], Acquire returns ErrHeld
// immediately instead of deadlocking. Shared locks may nest, but the inner one does not wait
// behind a writer.
func (l *Locker) Acquire(ctx context.Context, key string, options ...Option) (*Lease, error) {
	if len(options) == 0 && l.backend() != nil {
		return l.checkAndAcquire(ctx, key, l.callDefaults(), nil)
	}
	s, err := l.with(options)
	return l.checkAndAcquire(ctx, key, &s, err)
}

// TryAcquire is like Acquire but makes a single attempt, and returns [ErrHeld] immediately if
// another owner holds the lock. If too few stores vote because of quarantines that have elapsed,
// it ends them and retries once. Exactly one of the results is nil.
func (l *Locker) TryAcquire(ctx context.Context, key string, options ...Option) (*Lease, error) {
	return l.Acquire(ctx, key, append(slices.Clone(options), Wait(0))...)
}

// Force takes the lock on key from its current holders, including readers, with a higher token. It
// bypasses the wait queue. The previous holder loses its lease at its next renewal, with
// [LostForced] and the new holder's label. Until then it may believe that it still holds the lock,
// so only fenced resources are safe immediately. Use Force when the holder is known to be dead or
// stuck.
func (l *Locker) Force(ctx context.Context, key string, options ...Option) (*Lease, error) {
	s, err := l.with(options)
	s.kind, s.op = KindForce, "force"
	return l.checkAndAcquire(ctx, key, &s, err)
}

// Do acquires the lock, calls fn and releases the lock. fn is called only while the lock is held.
// Its context has ctx's deadline and is canceled when ctx is done or the lock is lost. The lock is
// released only after fn returns, panics or calls runtime.Goexit, even if the Locker is closed
// meanwhile. The result joins the errors from fn, a lost lease and the release. If fn was not
// called, it matches [ErrNotRun].
func (l *Locker) Do(ctx context.Context, key string, fn func(context.Context, *Lease) error, options ...Option) error {
	if fn == nil {
		return notRun(l.backend().opError("acquire", key, errNoFunction))
	}
	lease, err := l.Acquire(ctx, key, options...)
	if err != nil {
		return notRun(err)
	}
	return runHolding(ctx, lease, func(ctx context.Context) error { return fn(ctx, lease) })
}

// runHolding calls fn while lease is held, and releases it when fn returns, panics or exits. Until
// then, [Locker.Close] does not release it. fn's context carries the values of the lease's context
// and the deadline of ctx, and is canceled when the lease is lost or ctx is done.
func runHolding(ctx context.Context, lease *Lease, fn func(context.Context) error) (err error) {
	inner, cancel := context.WithCancelCause(lease.Context())
	deadline, timed := ctx.Deadline()
	if timed {
		var stop context.CancelFunc
		inner, stop = context.WithDeadline(inner, deadline)
		defer stop()
	}
	unlink := context.AfterFunc(ctx, func() { // ends immediately
		// Let inner reach its own deadline, so that it reports DeadlineExceeded and not Canceled.
		if !timed || ctx.Err() != context.DeadlineExceeded {
			cancel(context.Cause(ctx))
		}
	})
	defer func() {
		unlink()
		cancel(nil)
		lease.endUse()
		// A panic is not recovered, so it keeps its original stack.
		if released := lease.Release(ctx); !includesLoss(err, released) {
			err = errors.Join(err, released)
		}
	}()
	if err = lease.beginUse(); err != nil {
		return notRun(err)
	}
	if err = fn(checkedContext{inner, lease}); errors.Is(err, ErrNotRun) {
		err = ranError{err} // fn did run; the error comes from a nested Do
	}
	return err
}

// includesLoss reports whether err already contains the lease loss that made the release fail, as it does
// when a function returns its context's cause.
func includesLoss(err, released error) bool {
	var lost, same *LostError
	return errors.As(err, &lost) && errors.As(released, &same) && lost == same
}

// releaseUnused releases, in reverse order, leases under which no work was done, so [MinHold] does
// not apply. The Locker retries failed releases, and the caller reports its own error.
func releaseUnused(ctx context.Context, leases ...*Lease) {
	for _, lease := range leases {
		lease.d.Do(func(clock.Instant) { lease.machine.SkipMinHold() })
	}
	_ = releaseAll(ctx, leases)
}

// releaseAll releases leases concurrently, starting with the last, and joins the errors.
func releaseAll(ctx context.Context, leases []*Lease) error {
	errs := make([]error, len(leases))
	fanout.Parallel(len(leases), func(i int) bool {
		errs[i] = leases[len(leases)-1-i].Release(ctx)
		return true
	})
	return errors.Join(errs...)
}

// Configure applies options to the defaults of a Locker that is in use. They affect calls that
// start afterwards; existing leases keep their settings. It accepts the options that
// [Locker.Acquire] accepts, and [Log] and [Observe], which add an observer. If it returns an
// error, nothing has changed.
func (l *Locker) Configure(options ...Option) error {
	b := l.backend()
	if b == nil {
		return b.opError("configure", "", errNoLocker)
	}
	var perCall []Option
	var added settings
	for _, o := range options {
		if o.name == "Log" || o.name == "Observe" {
			o.apply(&added)
		} else {
			perCall = append(perCall, o)
		}
	}
	for {
		previous := l.configured.Load()
		s, err := l.with(perCall)
		if err == nil {
			err = b.limitDefaultTTL(&s).check(&b.backendConfig)
		}
		if err != nil {
			return err
		}
		s.ownTTL = false
		if s.observe == nil {
			s.observe = added.observe // turns off the default log lines, as the options do in New
		}
		if l.configured.CompareAndSwap(previous, &s) {
			l.Observe(added.observe)
			return nil
		}
	}
}

// callDefaults returns the settings of a call without options. They must not be modified.
func (l *Locker) callDefaults() *settings {
	if s := l.configured.Load(); s != nil {
		return s
	}
	return &l.defaults
}

// with returns the settings of a call with these options.
func (l *Locker) with(options []Option) (settings, error) {
	if l.backend() == nil {
		return settings{op: "acquire"}, errNoLocker
	}
	return l.callDefaults().with(options, true)
}

// label returns the label of a lease with the given [Label] text.
func (l *Locker) label(text string) string { return display.Label(text, l.processLabel) }

// Close shuts down the Locker. Waiters get [ErrClosed], held leases are lost with [LostClosed] and
// released, pending rollbacks are completed, and clients created by [Open] are closed. Later
// acquisitions fail with ErrClosed.
//
// A lock under which [Locker.Do], [Locker.Elect] or [Locker.Once] is running a function is released
// only when that function returns. Close cancels the function's context, stops renewing the lease
// and waits for at most the time that remained on it. If the function is still running then, or
// when ctx is done, the error names the lock, which is left to expire.
//
// A function that itself calls Close should pass its own context. Close then waits only for the
// functions that have not called it, and ignores that the end of the lease cancels the context. The
// clients stay open until the caller's lock is released or expires.
//
// Close returns when the shutdown is complete or ctx is done. The error names each lock whose
// release was not acknowledged by every store; the remaining votes expire with their TTL. It
// matches [ErrNoQuorum] if too few stores acknowledged, in which case the lock stays held until
// then. Subsequent calls wait for the same shutdown, which continues for as long as any call waits
// for it. Closing a nil Locker is a no-op.
//
// If the Locker is restoring a store's values, Close lets that continue for about a second, and at
// most for [ReleaseLimit]. The next client resumes the work.
func (l *Locker) Close(ctx context.Context) error {
	b := l.backend()
	if b == nil {
		return nil
	}
	if err := requireContext(ctx); err != nil {
		return &OpError{Op: "close", reasons: []error{err}}
	}
	l.closers.Add(1)
	own, inside := l.exemptCaller(ctx)
	if len(own) > 0 {
		var stop context.CancelFunc
		ctx, stop = withoutLeaseEnd(ctx, own)
		defer stop()
	}
	leases := l.leases.Close()
	slices.SortFunc(leases, func(a, b *Lease) int { return strings.Compare(a.Key(), b.Key()) })
	for _, lease := range leases {
		lease.endForClose()
	}
	l.releaseAll(ctx, leases, b.callLimit(&l.defaults))
	finished := l.leases.Drained
	if inside {
		finished = l.leases.Settled
	}
	waitErr := awaitClosed(ctx, finished)
	var closeErr error
	if inside {
		l.reports.Flush(ctx)
		go func() { // exits once all leases are released or have expired
			<-l.leases.Drained
			_ = l.shutDown(context.WithoutCancel(ctx)) // a later Close returns the same error
		}()
	} else {
		stillWaiting := l.closers.Add(-1)
		if stillWaiting == 0 || waitErr == nil { // a call that gives up leaves the shutdown to the others
			closeErr = l.shutDown(ctx)
		}
	}
	errs := []error{waitErr}
	for _, lease := range leases {
		errs = append(errs, lease.leftoverError())
	}
	return errors.Join(append(errs, closeErr)...)
}

// awaitClosed waits until c is closed, which takes precedence over a canceled ctx.
func awaitClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
	case <-ctx.Done():
	}
	select {
	case <-c:
		return nil
	default:
		return ctx.Err()
	}
}

// shutDown stops the background work and closes the clients. It is safe to call repeatedly.
func (l *Locker) shutDown(ctx context.Context) error {
	if change := l.stopFollowing(); change != nil { // only now, because Once may still have recorded a tick
		change.Finish(ctx)
	}
	l.backend().close(ctx)
	select {
	case <-l.leases.Drained: // a lease may have stopped waiting for a renewal before its timeout
		l.pool.ExpireCalls()
	default:
	}
	l.pool.Close()
	awaitStragglers := l.stragglers.Close()
	defer awaitStragglers(ctx) // last, because some client libraries interrupt a call only when they are closed
	l.reports.Flush(ctx)
	l.reports.Close()
	closers(l.home.set.owned).stopCleanup(ctx)
	return l.home.set.Close()
}

// exemptCaller returns the Locker's leases that ctx derives from, and reports whether a function is
// running under any of them. Functions that call Close do not wait for themselves or each other.
func (l *Locker) exemptCaller(ctx context.Context) (own []*Lease, inside bool) {
	for lease := leaseOf(ctx); lease != nil; lease = leaseOf(lease.values) {
		if lease.locker != l {
			continue
		}
		own = append(own, lease)
		lease.d.Lock()
		if owner := (*Lease)(lease.d.Owner().(*leaseOwner)); owner.inUse {
			l.leases.Exempt(owner)
			inside = true
		}
		lease.d.Unlock()
	}
	return own, inside
}

// withoutLeaseEnd returns a context that is done when ctx is, unless the cause is the end of one of
// the leases. The deadline of ctx applies in either case.
func withoutLeaseEnd(ctx context.Context, leases []*Lease) (context.Context, context.CancelFunc) {
	detached, stop := context.WithoutCancel(ctx), func() {}
	deadline, timed := ctx.Deadline()
	if timed {
		detached, stop = context.WithDeadline(detached, deadline)
	}
	detached, cancel := context.WithCancel(detached)
	unlink := context.AfterFunc(ctx, func() { // ends immediately
		cause := context.Cause(ctx)
		ended := slices.ContainsFunc(leases, func(l *Lease) bool { return errors.Is(cause, l.Err()) })
		timedOut := timed && ctx.Err() == context.DeadlineExceeded // detached reaches the same deadline
		if !ended && !timedOut {
			cancel()
		}
	})
	return detached, func() { unlink(); cancel(); stop() }
}

func (l *Locker) isClosed() bool {
	select {
	case <-l.leases.Closing:
		return true
	default:
		return false
	}
}

// sleep waits for d. It returns early with ctx's error, or with [ErrClosed] if the Locker is closed.
func (l *Locker) sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-l.leases.Closing:
		return ErrClosed
	}
	return ctx.Err()
}

// releaseAll releases leases with the concurrency of releaseLimit. If no slot frees up within a
// call timeout, or ctx is done, it sends all remaining releases immediately, so that they do not
// queue behind releases that are stuck on hung stores.
func (l *Locker) releaseAll(ctx context.Context, leases []*Lease, callLimit time.Duration) {
	limited := true
	for _, lease := range leases {
		if limited {
			_, err := l.releaseLimit.Enter(ctx, callLimit, nil)
			limited = err == nil
		}
		lease.releaseForClose(limited)
	}
}

// endForClose ends a lease for its waiter or holder. releaseForClose notifies the stores.
func (l *Lease) endForClose() {
	var cause error
	l.d.Do(func(now clock.Instant) {
		l.machine.Cancel(now, core.EndClosed)
		if l.machine.Stage() == core.StageHeld {
			cause = l.lostError(LostClosed)
		}
	})
	if cause != nil {
		l.end(cause)
	}
}

// beginUse keeps Close from releasing the lease until endUse. It fails if the lease has ended,
// because Close may then have released it already.
func (l *Lease) beginUse() error {
	_ = l.Err() // ends a lease that expired during a process pause
	l.d.Lock()
	defer l.d.Unlock()
	if l.cause == nil {
		l.inUse = true
		return nil
	}
	if l.locker.isClosed() {
		return l.backend().opError("acquire", l.Key(), ErrClosed, l.cause)
	}
	return l.opError("acquire", l.cause)
}

// endUse reverts beginUse. The caller releases l, but not the lease that a promotion returned, so
// endUse releases that one if Close has skipped it.
func (l *Lease) endUse() {
	l.d.Lock()
	owner := (*Lease)(l.d.Owner().(*leaseOwner))
	l.inUse, owner.inUse = false, false
	l.d.Unlock()
	if owner != l && l.locker.isClosed() {
		owner.releaseForClose(false)
	}
}

// releaseForClose releases a lease after endForClose. A lease that is in use only stops renewing,
// and stays in Locker.leases until its function releases it or its validity ends. If hasSlot is
// true, the lease holds a slot of releaseLimit, which is freed when the release finishes.
func (l *Lease) releaseForClose(hasSlot bool) {
	l.d.Do(func(now clock.Instant) {
		owner := l.d.Owner().(*leaseOwner) // another lease if this one was promoted meanwhile
		if owner.inUse {
			owner.skipped = owner.skipped || owner.release == nil
			l.machine.BeginClose(now)
		} else if l.machine.Close(now) {
			owner.hasReleaseSlot, owner.skipped = hasSlot, false
			return
		}
		if hasSlot {
			l.locker.releaseLimit.Leave() // nothing to release yet, or a concurrent Close is releasing it
		}
	})
}

// leaveReleaseLimit frees the slot that Close took, if any. The caller holds the driver's lock.
func (l *Lease) leaveReleaseLimit() {
	if l.hasReleaseSlot {
		l.hasReleaseSlot = false
		l.locker.releaseLimit.Leave()
	}
}

// errPartialRelease means that a quorum acknowledged a release, so the lock is free, but some stores did not.
var errPartialRelease = errors.New("lock released, but some stores did not acknowledge")

// errStillRunning means that Close stopped waiting for the function of Do, Elect or Once.
var errStillRunning = errors.New("the function that holds the lock is still running, so the lock is left to expire")

// leftoverError returns an error if some store may still have a vote for the lock.
func (l *Lease) leftoverError() error {
	l.d.Lock()
	defer l.d.Unlock()
	if l.skipped || l.locker.leases.IsExempt(l) {
		return l.opError("close", errStillRunning)
	}
	switch release := l.machine.Quorum().ReleaseState(); {
	case release.Quiet && l.machine.Quorum().Unreleased() == 0:
		return nil
	case l.isReleasedBy(release.Responded):
		return l.votesError("close", errPartialRelease)
	}
	e := l.votesError("close", ErrNoQuorum)
	e.reasons = append(e.reasons, errExpiresWithTTL)
	return e
}
