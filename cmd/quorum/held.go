//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/request/writeprobe"
)

func newHeld() *cobra.Command {
	return withHandle(checkHandle, &cobra.Command{
		Use:   "held [flags] HANDLE",
		Short: "Check a lock from quorum acquire, and print its fencing token",
		Long: `Print the fencing token if the lock that quorum acquire returned HANDLE for is still held.
The exit code is 76 if it was lost or released, and 69 if too few stores are available to
tell. The lock can still be lost immediately after the check.

` + handleStoresHelp,
	})
}

func checkHandle(ctx context.Context, stores *storeFlags, h handle, stdout, stderr io.Writer) error {
	err := askRenewer(h, handleRequest{}, scaled(closeLimit, stores.callLimit))
	switch {
	case errors.Is(err, errRenewerDied):
		err = &exit.Error{Code: exit.Lost, Err: fmt.Errorf("the process that renews %q has died, so the lock has expired or is about to; "+
			"acquire it again", h.leases[len(h.leases)-1].key)}
	case errors.Is(err, errNoReply):
		err = forEachLease(ctx, stores, h, stderr, func(s *session, lease marshaledLease) error { return s.checkHeld(ctx, lease) })
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(stdout, h.token)
	return err
}

// checkHeld returns nil if a quorum of the stores has the votes of a lease. It does not renew them.
func (s *session) checkHeld(ctx context.Context, lease marshaledLease) error {
	isOwn := func(h quorum.Holder) bool { return h.Owner == lease.owner }
	usage, err := s.Lookup(ctx, lease.key)
	if err != nil || slices.ContainsFunc(usage.Holders, isOwn) {
		return err
	}
	status, err := s.Inspect(writeprobe.Skip(ctx), lease.key)
	if err != nil {
		return err
	}
	incomplete := slices.ContainsFunc(status.Stores, func(store quorum.StoreStatus) bool { return store.Err != nil })
	if incomplete && slices.ContainsFunc(holderVotes(status), isOwn) {
		return s.explainUnknownHolder(ctx, lease.key)
	}
	return &exit.Error{Code: exit.Lost, Err: fmt.Errorf("this handle no longer holds %q: the lock was already released, or it was lost through "+
		"--max-hold, quorum force, an outage or the death of the renewing process; if it was lost, check whether the steps overlapped with another holder", lease.key)}
}
