//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/request/writeprobe"
)

const handleStoresHelp = "Select the same stores as for quorum acquire. With shared stores, any machine can use the handle."

func newRelease() *cobra.Command {
	return withHandle(releaseHandle, &cobra.Command{
		Use:   "release [flags] HANDLE",
		Short: "Release a lock from quorum acquire",
		Long: `Release the lock that quorum acquire returned HANDLE for. This never affects a later holder.
The exit code is 76 if the lock was lost or has already been released, and 69 if too few
stores are available.

` + handleStoresHelp,
	})
}

// withHandle completes a subcommand whose only argument is a handle.
func withHandle(run func(ctx context.Context, stores *storeFlags, h handle, stdout, stderr io.Writer) error, cmd *cobra.Command) *cobra.Command {
	var stores storeFlags
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return exit.Usagef("expected the handle that quorum acquire printed: quorum %s HANDLE", cmd.Name())
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		h, err := parseHandle(args[0])
		if errors.Is(err, errNotAHandle) && cmd.Name() == "release" {
			return &advisedError{err, "if the handle is lost or the holder is stuck, use quorum force KEY"}
		}
		if err != nil {
			return err
		}
		return run(cmd.Context(), &stores, h, cmd.OutOrStdout(), cmd.ErrOrStderr())
	}
	stores.Register(cmd)
	stores.registerNext(cmd)
	return cmd
}

func releaseHandle(ctx context.Context, stores *storeFlags, h handle, _, stderr io.Writer) error {
	limit := closeLimit + time.Duration(len(h.leases)-1)*releaseWait // the renewer releases one lease at a time
	err := askRenewer(h, handleRequest{Release: true}, scaled(limit, stores.callLimit))
	if !errors.Is(err, errNoReply) {
		return err
	}
	if errors.Is(err, errRenewerDied) {
		removeSocket(socketPath(h))
	}
	return forEachLease(ctx, stores, h, stderr, func(s *session, marshaled marshaledLease) error {
		lease, err := s.resumeCurrent(ctx, marshaled)
		if err != nil {
			return err
		}
		return releaseLease(ctx, s, lease) // a renewer exits when its next renewal fails
	})
}

// forEachLease opens the stores and calls fn for every lease of h, even after a failure.
func forEachLease(ctx context.Context, stores *storeFlags, h handle, stderr io.Writer, fn func(*session, marshaledLease) error) error {
	s, err := openSession(ctx, stores, stderr, quorum.MaxHold(0))
	if err != nil {
		return err
	}
	defer s.close(ctx)
	for _, lease := range slices.Backward(h.leases) { // a slot comes after the lock on the number of slots
		err = worseError(err, fn(s, lease))
	}
	return err
}

// worseError returns the first error, unless only the second one reports a lost lock.
func worseError(first, second error) error {
	if exit.Code(second) == exit.Lost && exit.Code(first) != exit.Lost {
		return second
	}
	return cmp.Or(first, second)
}

// resumeCurrent resumes a lease whose votes may have been raised to a higher token since it was marshaled.
func (s *session) resumeCurrent(ctx context.Context, marshaled marshaledLease) (*quorum.Lease, error) {
	lease, err := s.Resume(ctx, marshaled.data)
	if !errors.Is(err, quorum.ErrNotHeld) && !errors.Is(err, quorum.ErrNoQuorum) {
		return lease, err
	}
	status, err := s.Inspect(writeprobe.Skip(ctx), marshaled.key)
	if err != nil {
		return nil, err
	}
	for _, vote := range holderVotes(status) {
		if vote.Owner != marshaled.owner {
			continue
		}
		data, err := marshaled.withToken(vote.Token)
		if err != nil {
			return nil, err
		}
		if lease, err := s.Resume(ctx, data); err == nil {
			return lease, nil
		}
	}
	if err := s.checkHeld(ctx, marshaled); err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%q is still held, but could not be released; try again: %w", marshaled.key, quorum.ErrNoQuorum)
}

func releaseLease(ctx context.Context, s *session, lease *quorum.Lease) error {
	err := s.release(ctx, lease)
	if errors.Is(err, quorum.ErrNoQuorum) {
		return fmt.Errorf("cannot release %q, so it may remain locked until it expires: %w", lease.Key(), err)
	}
	return err
}
