package quorum

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/membership"
	"github.com/quorumlock/quorum/internal/replica"
)

// ChangeStage is the progress of a store, or of a whole set, through a membership change. It
// determines which clients are served: those of the old set, of [Between], or of the new set.
type ChangeStage uint8

// Stages of a membership change.
const (
	ChangeNone    = ChangeStage(core.ChangeNone)    // serves no set: never used, or lost its record
	ChangeOld     = ChangeStage(core.ChangeOld)     // serves the old set
	ChangeJoining = ChangeStage(core.ChangeJoining) // serves the old set and Between: move the clients to Between
	ChangeJoined  = ChangeStage(core.ChangeJoined)  // serves Between only
	ChangeOpened  = ChangeStage(core.ChangeOpened)  // serves Between and the new set: move the clients to the new set
	ChangeDone    = ChangeStage(core.ChangeDone)    // serves the new set only
)

// String returns the lowercase name of the stage.
func (s ChangeStage) String() string {
	return core.NameOf("stage", s, "none", "old", "joining", "joined", "opened", "done")
}

// ChangeReport describes the progress of a membership change.
type ChangeReport struct {
	Stage  ChangeStage   // reached by a quorum of both sets; from ChangeOpened on, of the new set
	Stores []ChangeStore // the stores of both sets, sorted by name
}

// ChangeStore is the state of one store during a membership change.
type ChangeStore struct {
	Name     string
	Old, New bool // whether it is in the old and in the new set
	Stage    ChangeStage
	Err      error // why the stage is unknown; Stage is then the last known one
}

// Change migrates from one set of stores to another while locks are held. from and to are Lockers
// configured like the clients of the old and the new set; Change acquires no locks with them. It
// advances the stores from their current stage to until:
//
//	Change(ctx, from, to, ChangeJoining) // clients that follow the change move to the joint set
//	Change(ctx, from, to, ChangeOpened)  // they move to the new set
//	Change(ctx, from, to, ChangeDone)
//
// ChangeOld abandons the change, which is possible until a store serves the new set. It needs only
// a quorum of the old set, so it also works if the new stores have failed or two conflicting
// changes were started. No other Change may run at the same time. ChangeNone only queries the current
// stage.
//
// Clients that follow the change (see [DuringChange]) keep their leases. They can catch up with a
// call that goes directly to ChangeDone, but a pause of a few seconds after each stage spares them
// a rejected request. Change does not check that they have moved; `quorum change apply` does. Other
// clients get [ErrMismatch] from stores that no longer serve their set, and lose their leases. Before
// ChangeOpened, Change waits for the longer of the two MaxTTLs so that all leases of the old set
// expire. It then raises the new stores' fencing tokens above those of the old ones, and copies
// all lock values and completed ticks to a quorum of the new stores. If the copy fails, Change
// returns an error and the stores remain at ChangeJoined.
//
// Progress is recorded only in the stores. Any process can resume an interrupted change by calling
// Change with the same two sets, and concurrent calls are safe. A quorum of each set must respond.
// If a store of the new set does not, the others proceed and the error names it; clients update
// that store when it returns.
//
// The error matches [ErrMismatch] if a store belongs to a set that is not part of this change,
// [ErrUnsupported] if a store does not implement [Membership] and [HighWater], and both
// [ErrNoQuorum] and the context's error if too few stores responded before ctx was done. The
// report is nil only if the change was rejected before it started.
//
// A server that is in both sets must have the same name in both. Do not start clients of the new
// set before ChangeOpened. Before reusing or erasing the old stores, stop their clients or shut
// the stores down, because those clients would treat an erased store as new.
func Change(ctx context.Context, from, to *Locker, until ChangeStage) (*ChangeReport, error) {
	var between *Locker
	err := checkContext(ctx)
	if err == nil {
		between, err = Between(from, to)
	}
	if err != nil {
		return nil, &OpError{Op: "change", reasons: []error{err}}
	}
	defer func() { _ = between.Close(ctx) }() // it holds no locks and owns no stores
	joint := between.backend()
	old, new := sides(from, to)
	if err := joint.checkChange(ctx, old, until); err != nil {
		return nil, &OpError{Op: "change", reasons: []error{err}}
	}
	config := membership.Config{
		From: joint.from, To: joint.to, Joint: joint.side(), Until: core.ChangeStage(until), MaxTTL: joint.maxTTL,
		CallLimit: new.queryLimit(), Replicas: joint.replicas, Clock: to.defaults.clock,
		Transport: &transport{set: joint.set, report: to.reports.emitRecovery},
	}
	if until != ChangeNone && to.reports.Observed() {
		var reported atomic.Uint32 // both runs below report the stage at which they meet
		config.OnProgress = func(stage core.ChangeStage, left time.Duration) {
			if reported.Swap(uint32(stage)) != uint32(stage) || left > 0 {
				to.reports.emit(Event{Kind: EventChange, Stage: ChangeStage(stage), Left: left})
			}
		}
	}
	for config.Until = min(config.Until, core.ChangeJoining); ; config.Until = core.ChangeStage(until) {
		result := membership.Run(ctx, config)
		report, err := changeOutcome(ctx, result)
		if result.CopyErr == nil && until != ChangeNone && report.Stage == ChangeJoining {
			joint.initAdded(ctx, report)
		}
		if config.Until == core.ChangeStage(until) || !result.Finished || result.Conflict != nil {
			return report, err
		}
	}
}

// checkChange rejects a change that could never complete. b is the backend of the joint set, and
// from is that of the old one.
func (b *backend) checkChange(ctx context.Context, from *backend, until ChangeStage) error {
	switch {
	case b.from.Fingerprint == b.to.Fingerprint:
		return fmt.Errorf("%w: the old and new sets have the same store names, so there is nothing to change; give each new server a unique name, or replace a failed server by reusing its name in the current list", ErrInvalidOption)
	case until > ChangeDone:
		return fmt.Errorf("%w: unknown Change stage %q; use joining, joined, opened or done, or old to abandon the change", ErrInvalidOption, until)
	}
	for _, m := range b.set.members {
		if !implements[Membership](m) || !implements[HighWater](m) {
			return fmt.Errorf("%w: store %q does not support membership changes", ErrUnsupported, m.Name())
		}
	}
	if until < ChangeJoining {
		return nil
	}
	request := from.request("twins") // a server in use rejects other sets, regardless of its name
	var servers []string
	for _, r := range fanOut(ctx, request.Limit, b.set.members, func(ctx context.Context, s Store) (State, error) { return inspectStore(ctx, s, request) }) {
		servers = append(servers, r.Value.Server)
	}
	return invalidOption(membership.CheckServers(b.to.Set, b.set.shape, servers))
}

// changeOutcome converts the result of a run to the results of Change.
func changeOutcome(ctx context.Context, r membership.Result) (*ChangeReport, error) {
	report := &ChangeReport{Stage: ChangeStage(r.Stage)}
	var behind []string
	var unreachable []Vote
	for _, s := range r.Stores {
		if s.Foreign {
			s.Err = &RefusedError{Outcome: OutcomeMismatch, Reason: fmt.Sprintf("store %q belongs to neither the old nor the new set", s.Name)}
		} else if s.Err != nil {
			unreachable = append(unreachable, Vote{Store: s.Name, Outcome: OutcomeOf(s.Err), Err: s.Err})
			if s.Behind {
				behind = append(behind, strconv.Quote(s.Name))
			}
		}
		report.Stores = append(report.Stores, ChangeStore{Name: s.Name, Old: s.Old, New: s.New, Stage: ChangeStage(s.Stage), Err: s.Err})
	}
	var reasons []error
	switch {
	case r.CopyErr != nil:
		return report, copyError(ctx, r.CopyErr)
	case r.Conflict != nil:
		reasons = append(reasons, ErrMismatch, r.Conflict)
	case !r.Finished:
		if len(unreachable) > 0 {
			reasons = append(reasons, ErrNoQuorum)
		}
		reasons = append(reasons, ctx.Err(), fmt.Errorf("stopped at stage %q; repeat the call to continue", report.Stage))
	case len(behind) > 0:
		reasons = append(reasons, errors.New(strings.Join(behind, ", ")+" did not respond and will be updated by clients once reachable"))
	default:
		return report, nil
	}
	return report, &OpError{Op: "change", Votes: unreachable, reasons: reasons}
}

// copyError is the error of a change that could not copy the values.
func copyError(ctx context.Context, err error) error {
	sentinel := ErrNoQuorum
	if errors.Is(err, replica.ErrNoDestination) {
		sentinel = ErrUnsupported
	} else if ctx.Err() != nil {
		err = ctx.Err()
	}
	err = fmt.Errorf("the new set was not opened because copying the lock values failed (repeat this step): %w", err)
	return &OpError{Op: "change", reasons: []error{sentinel, err}}
}

// initAdded lets the added stores vote immediately, so that Between clients need not wait for
// MaxTTL. Any vote that such a store has lost belongs to a Between client, whose lock the old
// stores still protect, and expires before the new set is opened. If initAdded fails, the stores
// vote after MaxTTL.
func (b *backend) initAdded(ctx context.Context, report *ChangeReport) {
	var added []string
	for _, s := range report.Stores {
		if !s.Old && s.Stage == ChangeJoined {
			added = append(added, s.Name)
		}
	}
	if len(added) > 0 {
		_ = b.initialize(ctx, added)
	}
}

// Between returns the Locker that clients use during a membership change; see [Change]. Its locks
// need a quorum of both sets (see [Joint]), so they exclude the clients of either. from and to are
// Lockers configured for the two sets, identically on all clients. Between shares their stores,
// and the caller remains responsible for closing both.
//
// It uses the settings of to with options applied, with two exceptions. MaxTTL is the longer of
// the two, because a store may have lost a vote of either set. TTL is capped at the shorter
// MaxTTL, because stores do not know the MaxTTL of the sets they serve, and a client with the
// shorter one would truncate a longer vote.
func Between(from, to *Locker, options ...Option) (*Locker, error) {
	if from == nil || to == nil {
		return nil, fmt.Errorf("%w: Between requires two non-nil Lockers", ErrInvalidOption)
	}
	c, err := jointConfig(sides(from, to))
	if err != nil {
		return nil, err
	}
	s := *to.defaults.limitTTL(c.ttlBound)
	s.maxTTL = c.maxTTL
	if s, err = s.with(options, false); err != nil {
		return nil, err
	}
	if s.maxTTL != c.maxTTL {
		return nil, fmt.Errorf("%w: MaxTTL passed to Between must equal the longer MaxTTL of the two sets", ErrInvalidOption)
	}
	return newLocker(c, s)
}

// jointConfig returns the configuration of the clients that are between two sets; see [Between].
func jointConfig(from, to *backend) (backendConfig, error) {
	if from == nil || to == nil {
		return backendConfig{}, fmt.Errorf("%w: Joint requires two non-nil sets", ErrInvalidOption)
	}
	set, err := Joint(from.set, to.set)
	return backendConfig{
		set: set, maxTTL: max(from.maxTTL, to.maxTTL), ttlBound: min(from.maxTTL, to.maxTTL), from: from.side(), to: to.side(),
	}, err
}
