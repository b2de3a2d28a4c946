package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/engine/recovery"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file lets an operator tell the stores what they cannot know themselves. An empty store may have lost votes, so it
// is in quarantine, and three new servers would grant no lock for MaxTTL. Init surveys their records, and ends the
// quarantines if none shows earlier use. ForceInit does so without that evidence, and Forgotten starts a quarantine.

// Init prepares a set of stores and returns nil once locks can be acquired. Call it once, when you
// provision new servers; concurrent calls are safe. Do not call it whenever a program starts, because
// it can admit a second holder after all servers lose their data.
//
// A store that was never used looks like one that lost its data, so it is in quarantine and
// does not vote for MaxTTL. If every store responds and none shows that the set was used
// before, Init initializes the named stores, or all of them, and they vote immediately. It first calls
// the Setup method of any store that reports [ErrNoSchema], so do not call it during a restore.
//
// Otherwise Init waits until a quorum votes or ctx is canceled. That takes about MaxTTL for a
// new set with an unreachable minority, and up to twice as long for a set that was in use.
// If the stores that respond all look new, Init gives up any lock values in the others.
// Init fails after slightly more than MaxTTL if fewer than a quorum of stores respond, and after a
// second if that is because servers refuse connections. Call it again to wait for servers to start.
// If a quorum responds but cannot grant locks, Init fails after slightly more than three times MaxTTL.
//
// Init does not wait for a store that is unusable as configured, such as a Redis server that may
// evict keys or a server that rejects the credentials. It fails immediately if the set is new, or
// if the other stores cannot form a quorum.
//
// Servers that all lost their data at the same time look new. Do not call Init within MaxTTL
// of such a loss: a lock that is still held could get a second holder. That holder's fencing
// token is higher if the servers' clocks differ by less than the duration of the outage.
func (l *Locker) Init(ctx context.Context, stores ...string) error {
	return l.onCurrentSet(ctx, func(b *backend) error { return b.initIfNew(ctx, stores) })
}

func (b *backend) initIfNew(ctx context.Context, stores []string) error {
	if err := b.require(ctx); err != nil {
		return b.opError("init", "", err)
	}
	if err := b.checkNames("init", stores); err != nil {
		return err
	}
	begin := time.Now()
	var votes []Vote
	lookedNew := false
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		s, _ := b.surveyAfterSetup(ctx, nil) // the records have the errors
		if s.IsNew() {
			return b.initialize(ctx, stores)
		}
		// Either the set was in use, or an unreachable store may have been. Wait until a quorum votes.
		if votes == nil { // later surveys find stores whose quarantines this call has ended
			lookedNew = s.LooksNew()
		}
		latest := b.surveyVotes(s)
		if b.set.shape.IsQuorum(func(i int) bool { return latest[i].Err == nil }) {
			if lookedNew {
				_ = b.values.RestoreNew(ctx) // locks do not depend on it
			}
			return nil
		}
		if votes == nil || ctx.Err() == nil { // keep the previous responses if ctx interrupted these
			votes = latest
		}
		failed := b.opError("init", "", ErrNoQuorum)
		failed.Votes, failed.Took = votes, time.Since(begin)
		if s.Mismatch {
			failed.reasons[0], failed.Votes = ErrMismatch, latest // waiting cannot resolve a mismatch
			return failed
		}
		if b.needsOperator(s) {
			failed.reasons[0], failed.Votes = errUnusableStores, latest
			return failed
		}
		left := b.initLimit(latest) - time.Since(begin)
		if moved := b != b.locker.backend(); left <= 0 || moved { // after a move, onCurrentSet repeats the call
			return failed
		}
		b.quarantine.StartAll() // an elapsed quarantine must be ended by a client
		if slept := delay.Sleep(ctx, min(pause, left)); !slept {
			return failed.interrupted(ctx.Err(), b.set.isOutage(func(i int) error { return votes[i].Err }))
		}
	}
}

// setupStore is implemented by a store that can report [ErrNoSchema].
type setupStore interface {
	Setup(ctx context.Context) error
}

// setupLimit bounds the creation of a schema, which can take far longer than a request.
const setupLimit = 30 * time.Second

// surveyAfterSetup creates the missing schemas of the named stores, or of all, and surveys all stores. It returns
// the errors of Setup, and also puts them in the records.
func (b *backend) surveyAfterSetup(ctx context.Context, names []string) (_ *recovery.Survey, err error) {
	s := b.recovery.Survey(ctx)
	if !slices.ContainsFunc(s.Records, lacksSchema) {
		return s, nil
	}
	setups := fanOut(ctx, setupLimit, b.set.leaves, func(ctx context.Context, m Store) (struct{}, error) {
		record := s.Records[slices.IndexFunc(b.set.leaves, func(leaf Store) bool { return leaf.Name() == m.Name() })]
		selected := len(names) == 0 || slices.Contains(names, m.Name())
		if store, ok := As[setupStore](m); ok && selected && lacksSchema(record) {
			return struct{}{}, store.Setup(ctx)
		}
		return struct{}{}, nil
	})
	s = b.recovery.Survey(ctx)
	for i, r := range s.Records {
		if lacksSchema(r) && setups[i].Err != nil {
			s.Records[i].Err, err = setups[i].Err, errors.Join(err, setups[i].Err)
		}
	}
	return s, err
}

func lacksSchema(r recovery.Record) bool { return errors.Is(r.Err, ErrNoSchema) }

// errUnusableStores is the [ErrNoQuorum] of an Init that waiting would not help.
var errUnusableStores = &specificError{"stores are unusable as configured", ErrNoQuorum}

// needsOperator reports whether stores that are unusable as configured prevent a quorum, or the
// initialization of a new set. In a set that was in use, the others may still recover without them.
func (b *backend) needsOperator(s *recovery.Survey) bool {
	unusable := func(r recovery.Record) bool {
		return errors.Is(r.Err, ErrUnsupported) || errors.Is(r.Err, ErrInvalidOption) || errors.Is(r.Err, ErrInvalidTTL) || isDenied(r.Err)
	}
	if !b.set.shape.IsQuorum(func(i int) bool { return !unusable(s.Records[i]) }) {
		return true
	}
	return s.LooksNew() && slices.ContainsFunc(s.Records, unusable)
}

// initLimit returns how long Init waits in total. If a quorum responds, the wait covers the
// slowest recovery: a quarantine, which lasts up to twice MaxTTL on Consul, and another MaxTTL
// for unreachable stores.
func (b *backend) initLimit(votes []Vote) time.Duration {
	if !b.set.shape.IsQuorum(func(i int) bool { return !refusesConnections(votes[i].Err) }) {
		return time.Second // the servers are not running, or their addresses are wrong
	}
	limit := b.maxTTL + 2*b.locker.defaults.releaseLimit
	if b.set.shape.IsQuorum(func(i int) bool { return votes[i].Err == nil || votes[i].Outcome == OutcomeQuarantined }) {
		limit += 2 * b.maxTTL
	}
	return limit
}

// refusesConnections reports whether nothing listens at a store's address. It matches the messages of Unix and
// Windows, because the clients of etcd and MongoDB preserve only the text.
func refusesConnections(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "connection refused") || strings.Contains(err.Error(), "actively refused"))
}

// surveyVotes converts a survey to votes, in which Err is nil for a store that votes.
func (b *backend) surveyVotes(s *recovery.Survey) []Vote {
	votes := make([]Vote, len(s.Records))
	for i, r := range s.Records {
		votes[i] = Vote{Store: b.set.leaves[i].Name(), Outcome: Outcome(r.Outcome), Err: b.set.explain(r.Err)}
		if r.Err == nil && r.Outcome == core.Quarantined {
			votes[i].Err = &RefusedError{Outcome: OutcomeQuarantined, Left: r.Left}
		}
	}
	return votes
}

// ForceInit initializes stores that may have been used, so that they vote immediately. Stores that
// already vote are unaffected. Without names it applies to all stores, unless one serves another
// set, whose clients may hold locks. It then initializes none and returns [ErrMismatch]; use
// [Change] to migrate from that set. Like Init, it creates missing schemas, even in that case.
//
// Use it only when no lock is held in these stores. If one of them has lost a lock that is still
// held, ForceInit admits a second holder. If the stores that respond are a quorum and have no lock
// values, it takes the set to be new, and gives up any values in the other stores.
func (l *Locker) ForceInit(ctx context.Context, stores ...string) error {
	return l.onCurrentSet(ctx, func(b *backend) error { return b.forceInit(ctx, stores) })
}

func (b *backend) forceInit(ctx context.Context, stores []string) error {
	if err := b.require(ctx); err != nil {
		return b.opError("init", "", err)
	}
	s, setupErr := b.surveyAfterSetup(ctx, stores)
	if s.Mismatch && len(stores) == 0 {
		failed := b.opError("init", "", ErrMismatch)
		failed.Votes = b.surveyVotes(s)
		return failed
	}
	return errors.Join(setupErr, b.initialize(ctx, stores))
}

// initialize ends the quarantines of the named stores, or of all, immediately.
func (b *backend) initialize(ctx context.Context, stores []string) error {
	err := b.forStores(ctx, "init", stores, b.recovery.PrepareInit(ctx))
	if err != nil {
		return err
	}
	_ = b.values.RestoreNew(ctx) // locks do not depend on it, and the next client resumes it
	b.roster.Start()             // without numbers, a client of another deployment could adopt a store
	b.roster.Wait(ctx)
	if b.locker.reports.Observed() { // the stores' warnings are easiest to act on before the first lock
		for i, m := range b.set.members {
			b.locker.reports.advise(m, &b.health[i])
		}
	}
	return nil
}

// Used returns the stores that indicate that the set is not new, in which case [Locker.ForceInit]
// could admit a second holder. It returns none if ForceInit would change nothing. A store
// indicates prior use if it:
//
//   - is quarantined but still has its record, such as a server that restarted with its data
//   - votes while another is quarantined or lacks its schema, because it was used or initialized
//     before, or is of a kind that votes from the start
//   - is configured for different members, strategy or MaxTTL
//
// A store that lost all its data, or does not respond within [ReleaseLimit], provides no evidence.
// Used returns an error only for a nil context.
func (l *Locker) Used(ctx context.Context) ([]string, error) {
	if err := l.backend().require(ctx); err != nil {
		return nil, l.backend().opError("used", "", err)
	}
	var s *recovery.Survey
	_ = l.onCurrentSet(ctx, func(b *backend) error {
		s = b.recovery.Survey(ctx)
		if s.Mismatch {
			return ErrMismatch
		}
		return nil
	})
	if !s.Quarantined && !slices.ContainsFunc(s.Records, lacksSchema) {
		return nil, nil // no store responded, or none needs initializing
	}
	return s.Used, nil
}

// Forgotten declares that the named stores have lost votes undetectably, for example because a
// backup was restored and no client has seen a later state. It quarantines them: they do not vote
// for MaxTTL, and then issue only tokens above those of the other stores. Stores that are already
// quarantined are unaffected. The error matches [ErrUnsupported] if a store does not implement
// [HighWater].
func (l *Locker) Forgotten(ctx context.Context, stores ...string) error {
	return l.onCurrentSet(ctx, func(b *backend) error { return b.declareDataLoss(ctx, stores) })
}

func (b *backend) declareDataLoss(ctx context.Context, stores []string) error {
	if len(stores) == 0 {
		return fmt.Errorf("%w: Forgotten requires at least one store name", ErrInvalidOption)
	}
	if err := b.require(ctx); err != nil {
		return b.opError("forgotten", "", err)
	}
	return b.forStores(ctx, "forgotten", stores, func(ctx context.Context, s recovery.Store) error {
		if !s.Traits().HasRecord {
			return fmt.Errorf("%w: HighWater is not implemented", ErrUnsupported)
		}
		return b.recovery.Quarantine(ctx, s)
	})
}

// forStores calls do concurrently for the named stores or, without names, for all that implement
// [HighWater]. op names the operation in errors.
func (b *backend) forStores(ctx context.Context, op string, names []string, do func(context.Context, recovery.Store) error) error {
	errs := []error{b.checkNames(op, names)}
	for i, err := range b.recovery.Apply(ctx, names, do) {
		if errors.Is(err, fanout.ErrPending) {
			err = cmp.Or(ctx.Err(), err)
		}
		if err != nil {
			errs = append(errs, display.Prefixed(fmt.Sprintf("%s of store %q", op, b.set.leaves[i].Name()), b.set.explain(err)))
		}
	}
	return errors.Join(errs...)
}

// checkNames returns an error for each unknown store name.
func (b *backend) checkNames(op string, names []string) error {
	var errs []error
	for _, name := range names {
		if !slices.ContainsFunc(b.set.leaves, func(m Store) bool { return m.Name() == name }) {
			errs = append(errs, fmt.Errorf("%w: %s: unknown store %q", ErrInvalidOption, op, name))
		}
	}
	return errors.Join(errs...)
}
