//go:build unix

package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

func NewHeld() *cobra.Command {
	var slot bool
	run := func(ctx context.Context, c *handleCommand) error { return printIfHeld(ctx, c, slot) }
	cmd := withHandle(run, &cobra.Command{
		Use:   "held [flags] HANDLE",
		Short: "Check a lock from quorum acquire, and print its fencing token",
		Long: `Print the fencing token if the lock that quorum acquire returned HANDLE for is
still held. The exit code is 76 if it was lost or released, and 69 if too few
stores are available to tell. The lock can still be lost immediately after the
check.

` + handleHelp,
	})
	cmd.Flags().BoolVar(&slot, "slot", false, "print the number of the slot from quorum acquire --slots instead of the token")
	return cmd
}

// printIfHeld prints the token, or the number of the slot.
func printIfHeld(ctx context.Context, c *handleCommand, slot bool) error {
	output := strconv.FormatInt(c.handle.Token, 10)
	if slot {
		_, number, ok := display.ParseSlot(c.handle.Last().Key)
		if !ok {
			return exit.Usagef("--slot: %q was acquired without --slots", c.handle.Last().Key)
		}
		output = strconv.Itoa(number)
	}
	if err := checkHandle(ctx, c); err != nil {
		return err
	}
	return layout.PrintLines(c.stdout, output)
}

func checkHandle(ctx context.Context, c *handleCommand) error {
	deadline := time.Now().Add(c.handle.Last().TTL)
	err := handle.AskRenewer(c.handle, handle.Request{}, session.Scaled(session.CloseLimit, c.stores.CallLimit))
	if !errors.Is(err, handle.ErrNoReply) {
		return err
	}
	if reason := handle.ReadReason(c.handle); reason != nil || errors.Is(err, handle.ErrRenewerDied) {
		return cmp.Or(reason, stoppedError(c.handle.Last().Key, "the process that renews it has died"))
	}
	s, err := c.openStores(ctx)
	if err != nil {
		return err
	}
	defer s.Shutdown(ctx)
	check := func(lease handle.Lease) error { return explainOtherStores(ctx, s, lease, checkHeld(ctx, s, lease)) }
	// Each attempt checks every lease, because one can be lost during the wait for another.
	return retryDuringOutage(ctx, deadline, func() error { return c.forEachLease(check) })
}

// checkHeld returns nil if a quorum of the stores has the votes of a lease. It does not renew them.
// Lookup confirms a holder without waiting for a slow store, but only Inspect shows whose votes are in doubt.
func checkHeld(ctx context.Context, s *session.Session, lease handle.Lease) error {
	usage, lookupErr := s.Lookup(ctx, lease.Key)
	inDoubt := errors.Is(lookupErr, quorum.ErrNoQuorum) // possibly only about another owner
	if (lookupErr != nil && !inDoubt) || slices.ContainsFunc(usage.Holders, lease.Owns) {
		return lookupErr
	}
	status, err := s.Inspect(writeprobe.Skip(ctx), lease.Key)
	if err != nil {
		return err
	}
	if inDoubt && status.Spare < 0 && !status.LocksOnly { // no quorum has responded
		return lookupErr
	}
	incomplete := inDoubt || slices.ContainsFunc(status.Stores, func(store quorum.StoreStatus) bool { return store.Err != nil })
	if incomplete && slices.ContainsFunc(session.HolderVotes(status), lease.Owns) {
		return cmp.Or(lookupErr, fmt.Errorf("cannot tell who holds %q: %w", lease.Key, quorum.ErrNoQuorum))
	}
	return &exit.Error{Code: exit.Lost, Err: fmt.Errorf("this handle no longer holds %q: the lock was already released, or it was lost through "+
		"--max-hold, quorum force, an outage or the death of the renewing process; if it was lost, check whether the steps overlapped with another holder", lease.Key)}
}
