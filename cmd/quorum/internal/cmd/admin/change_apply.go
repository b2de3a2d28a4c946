package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// applyUntilSignal runs the whole change, and explains how to resume it if a signal interrupts it.
func (c *setChange) applyUntilSignal(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	signals := session.CatchSignals()
	var received os.Signal
	var watching sync.WaitGroup
	watching.Go(func() { // ends when apply returns
		select {
		case received = <-signals:
			cancel()
		case <-ctx.Done():
		}
	})
	err := c.apply(ctx)
	cancel()
	watching.Wait()
	if err == nil || received == nil {
		return err
	}
	return &exit.Error{
		Code: exit.Signal + int(received.(syscall.Signal)), Interrupted: received == os.Interrupt,
		Err: errors.New("interrupted; the stores have recorded the progress, so run quorum change apply again to resume"),
	}
}

// apply advances the change from its current stage to the end. It enters a stage that ends locks
// only after their holders have followed.
func (c *setChange) apply(ctx context.Context) error {
	report, err := c.stage(ctx)
	if report == nil {
		return err
	}
	for _, step := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeOpened, quorum.ChangeDone} {
		if report.Stage >= step {
			continue
		}
		if holders, err := c.awaitHolders(ctx, report); err != nil {
			if c.asJSON {
				var incomplete error
				if len(holders) == 0 {
					incomplete = err
				}
				return errors.Join(err, c.printStages(report, holders, incomplete))
			}
			return err
		}
		if report, err = c.advance(ctx, step); err != nil {
			return err
		}
		layout.Message(c.stderr, "reached stage %s", report.Stage)
	}
	return c.print(ctx, report)
}

// unmarkedListings is the number of consecutive listings in which a process must lack a marker
// before apply stops. Two are enough to keep it waiting; the third spares a slow client.
const unmarkedListings = 3

// awaitHolders returns once the next stage would end no lock, as far as listings can tell. With an
// error, it returns the holders that prevent that stage.
func (c *setChange) awaitHolders(ctx context.Context, report *quorum.ChangeReport) ([]lockHolder, error) {
	if report.Stage != quorum.ChangeOpened && (report.Stage != quorum.ChangeJoining || !c.servesOldSet(report)) {
		return nil, nil
	}
	layout.Message(c.stderr, "checking that all holders have followed the change")
	notices := session.NewReporter(c.stderr)
	var history holderHistory
	for {
		holders, err := c.listHolders(ctx, report.Stage, c.stderr)
		if ctx.Err() != nil || view.Expired(ctx) {
			break
		}
		if err != nil && c.hasPassed(ctx, report.Stage) {
			return nil, nil
		}
		history.add(holders, err)
		unmarked, moving := history.unmarked(unmarkedListings), history.moving()
		switch {
		case err != nil:
			notices.Once("waiting for a complete list of the locks: %v", err)
		case len(unmarked) > 0:
			return unmarked, notFollowedError(report.Stage, unmarked)
		case len(moving) > 0:
			notices.Once("waiting for these locks to move to the new stores: %s", describeHolders(moving))
		case history.settled():
			return nil, nil
		}
		if !delay.Sleep(ctx, session.Scaled(listingInterval, c.callLimit)) {
			break
		}
	}
	stopped := fmt.Sprintf("stopped at stage %s because --wait elapsed", report.Stage)
	const retry = "run quorum change apply again with a longer --wait"
	if pending := slices.Concat(history.moving(), history.stale(), history.unmarked(2)); len(pending) > 0 {
		err := fmt.Errorf("%s before these locks moved to the new stores: %s", stopped, describeHolders(pending))
		return pending, session.WithNextStep(&exit.Error{Code: exit.Held, Err: err}, "check that their holders can reach the new stores, and "+retry)
	}
	if history.err != nil {
		err := fmt.Errorf("%s without a complete list of the locks: %w", stopped, history.err)
		return nil, session.WithNextStep(&exit.Error{Code: exit.Outage, Err: err}, "restore those stores and run quorum change apply again")
	}
	return nil, session.WithNextStep(&exit.Error{Code: exit.Outage, Err: errors.New(stopped + " before the holders were checked")}, retry)
}

// hasPassed reports whether a concurrent run has advanced the change beyond a stage.
func (c *setChange) hasPassed(ctx context.Context, stage quorum.ChangeStage) bool {
	report, _ := c.stage(ctx)
	return report != nil && report.Stage > stage
}

// servesOldSet reports whether a quorum of the stores may still serve clients of the old set. That
// is not so if an interrupted step had begun to shut them out.
func (c *setChange) servesOldSet(report *quorum.ChangeReport) bool {
	return c.from.IsQuorum(func(name string) bool {
		return !slices.ContainsFunc(report.Stores, func(s quorum.ChangeStore) bool {
			return s.Name == name && s.Err == nil && s.Stage > quorum.ChangeJoining
		})
	})
}

func notFollowedError(stage quorum.ChangeStage, holders []lockHolder) error {
	err := fmt.Errorf("stopped at stage %s because these holders have not followed the change: %s", stage, describeHolders(holders))
	next := "check that those clients have both sets and can connect to the new stores, or let them finish, then run quorum change apply again; "
	if stage == quorum.ChangeJoining {
		next += "or end their locks with quorum change opened; or return to the old set with quorum change abandon"
	} else {
		next += "or continue with quorum change done, which ends their locks unless they use only the new set"
	}
	return session.WithNextStep(&exit.Error{Code: exit.Held, Err: err}, next)
}
