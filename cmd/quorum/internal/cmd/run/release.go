//go:build unix

package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/leasedata"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

func NewRelease() *cobra.Command {
	return withHandle(releaseHandle, &cobra.Command{
		Use:        "release [flags] HANDLE",
		SuggestFor: []string{"unlock"},
		Short:      "Release a lock from quorum acquire",
		Long: `Release the lock that quorum acquire returned HANDLE for. This never affects a
later holder. The exit code is 76 if the lock was lost or has already been
released, and 69 if too few stores are available.

` + handleHelp,
	})
}

func releaseHandle(ctx context.Context, c *handleCommand) error {
	h := c.handle
	deadline := time.Now().Add(h.Last().TTL)
	err := handle.AskRenewer(h, handle.Request{Release: true}, handle.ReplyLimit(h, c.stores.CallLimit))
	if !errors.Is(err, handle.ErrNoReply) {
		return err
	}
	switch reason := handle.ReadReason(h); {
	case errors.Is(err, handle.ErrRenewerDied): // the leases last until they expire
		handle.RemoveSocket(handle.SocketPath(h))
		if err = releaseInStores(ctx, c, deadline); exit.Code(err) == exit.Lost {
			return cmp.Or(reason, err)
		}
		return err
	case reason != nil: // a lease was lost
		handle.RemoveSocket(handle.SocketPath(h))
		if len(h.Leases) > 1 {
			_ = releaseInStores(ctx, c, time.Now()) // otherwise the other leases expire
		}
		return reason
	default: // the renewer may be running elsewhere
		if err = releaseInStores(ctx, c, deadline); exit.Code(err) == exit.Outage {
			return session.WithNextStep(err, "the lock may still be renewed, so repeat quorum release when quorum status shows that the stores are available")
		}
		return err
	}
}

// releaseInStores releases the leases without their renewer, which exits when its next renewal fails.
// It waits for unavailable stores until the deadline.
func releaseInStores(ctx context.Context, c *handleCommand, deadline time.Time) error {
	s, err := c.openStores(ctx)
	if err != nil {
		return err
	}
	defer s.Shutdown(ctx)
	return c.forEachLease(func(marshaled handle.Lease) error {
		var lease *quorum.Lease
		err := retryDuringOutage(ctx, deadline, func() (err error) {
			lease, err = resumeCurrent(ctx, s, marshaled)
			return explainOtherStores(ctx, s, marshaled, err)
		})
		if err != nil {
			return err
		}
		return releaseLease(ctx, s, lease, deadline)
	})
}

// resumeCurrent resumes a lease whose votes may have higher tokens than when it was marshaled.
func resumeCurrent(ctx context.Context, s *session.Session, marshaled handle.Lease) (*quorum.Lease, error) {
	lease, err := s.Resume(ctx, marshaled.Data)
	if !errors.Is(err, quorum.ErrNotHeld) && !errors.Is(err, quorum.ErrNoQuorum) {
		return lease, err
	}
	status, err := s.Inspect(writeprobe.Skip(ctx), marshaled.Key)
	if err != nil {
		return nil, err
	}
	for _, vote := range session.HolderVotes(status) {
		if vote.Owner != marshaled.Owner {
			continue
		}
		data, err := leasedata.WithToken(marshaled.Data, vote.Token)
		if err != nil {
			return nil, err
		}
		if lease, err := s.Resume(ctx, data); err == nil {
			return lease, nil
		}
	}
	if err := checkHeld(ctx, s, marshaled); err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%q is still held, but could not be released: %w", marshaled.Key, quorum.ErrNoQuorum)
}

// releaseLease waits for unavailable stores until the deadline.
func releaseLease(ctx context.Context, s *session.Session, lease *quorum.Lease, deadline time.Time) error {
	err := retryDuringOutage(ctx, deadline, func() error { return s.ReleaseLock(ctx, lease) })
	if errors.Is(err, quorum.ErrNoQuorum) {
		return fmt.Errorf("cannot release %q, so it may remain locked until it expires: %w", lease.Key(), err)
	}
	return err
}
