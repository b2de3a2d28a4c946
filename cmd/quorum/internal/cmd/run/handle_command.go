//go:build unix

package run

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
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

const handleHelp = `Pass - as HANDLE to read it from standard input, because other users can see
arguments. During an outage, the command waits for up to the lock's --ttl.

While the lock is being renewed, the user and machine that ran quorum acquire
need no configuration. Otherwise, select the same stores as for quorum acquire,
or the exit code is 78.`

// outageNoticeDelay is how long quorum held and quorum release wait silently.
const outageNoticeDelay = 2 * time.Second

// handleCommand is an invocation of quorum held or quorum release.
type handleCommand struct {
	handle         handle.Handle
	stores         session.Flags
	configErr      error // matters only if the renewer is out of reach
	quiet          bool
	stdout, stderr io.Writer
}

// withHandle completes a subcommand whose only argument is a handle.
func withHandle(run func(context.Context, *handleCommand) error, cmd *cobra.Command) *cobra.Command {
	c := &handleCommand{}
	c.stores.Register(cmd)
	c.stores.RegisterNext(cmd)
	cmd.Flags().BoolVar(&c.quiet, "quiet", false, "suppress the message about waiting for the stores")
	configure := cmd.PreRunE
	cmd.PreRunE = nil
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return exit.Usagef("expected the handle that quorum acquire printed, or - for standard input: quorum %s HANDLE", cmd.Name())
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if args[0] == "-" && c.stores.ReadsStandardInput() {
			return exit.Usagef("the handle and the configuration cannot both come from standard input; put the configuration in a file")
		}
		c.handle, err = handle.Read(args[0], cmd.InOrStdin())
		if errors.Is(err, handle.ErrInvalid) && cmd.Name() == "release" {
			return session.WithNextStep(err, "if the handle is lost or the holder is stuck, use quorum force KEY")
		}
		if err != nil {
			return err
		}
		c.configErr = configure(cmd, args)
		c.stdout, c.stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
		notice := time.AfterFunc(session.Scaled(outageNoticeDelay, c.stores.CallLimit), c.reportWaiting)
		defer notice.Stop()
		return run(cmd.Context(), c)
	}
	return cmd
}

func (c *handleCommand) reportWaiting() {
	if lease := c.handle.Last(); !c.quiet {
		layout.Message(c.stderr, "waiting up to %v for the stores of %q", lease.TTL, lease.Key)
	}
}

func (c *handleCommand) openStores(ctx context.Context) (*session.Session, error) {
	if c.configErr != nil {
		return nil, c.configErr
	}
	return session.Open(ctx, &c.stores, c.stderr, quorum.MaxHold(0))
}

// forEachLease calls fn for every lease of the handle, even after a failure.
func (c *handleCommand) forEachLease(fn func(handle.Lease) error) (err error) {
	for _, lease := range slices.Backward(c.handle.Leases) {
		err = worseError(err, fn(lease))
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

// explainOtherStores replaces a failure if the lease was acquired on another set, because the session's
// stores then prove nothing about it. A success stands, because a membership change moves leases.
func explainOtherStores(ctx context.Context, s *session.Session, lease handle.Lease, failure error) error {
	if failure == nil {
		return nil
	}
	canceled, cancel := context.WithCancel(ctx)
	cancel() // Resume then compares the sets, but contacts no store
	if _, err := s.Resume(canceled, lease.Data); !errors.Is(err, quorum.ErrMismatch) {
		return failure
	}
	return session.WithNextStep(
		&exit.Error{Code: exit.Mismatch, Err: fmt.Errorf("cannot tell whether %q is still held or was already released, because it was acquired on other stores", lease.Key)},
		"select the same stores, store names and --max-ttl as for quorum acquire; quorum config shows the current ones",
	)
}
