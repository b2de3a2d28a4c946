//go:build unix

package run

import (
	"errors"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// JobCommands returns the hidden subcommands that quorum run and quorum acquire start. See package job.
func JobCommands() []*cobra.Command {
	parent := &cobra.Command{Use: parentCommand, Hidden: true, Args: cobra.ExactArgs(1), RunE: runParent}
	return []*cobra.Command{parent, newHold(), newRenew()}
}

const parentCommand = "supervise"

// runParent starts the process that holds the lock, and then the child process.
func runParent(_ *cobra.Command, args []string) error {
	signals := session.CatchSignals(syscall.SIGUSR1, syscall.SIGUSR2)
	parent, err := job.ConnectToRelay(args[0])
	if err != nil {
		return exit.Usagef("%v", err)
	}
	code, err := parent.Run(signals)
	switch {
	case errors.As(err, new(*job.StartError)):
		return exit.CannotStart(err)
	case errors.Is(err, job.ErrHolderDied), errors.Is(err, job.ErrHolderStalled):
		return &exit.Error{Code: exit.Lost, Err: err}
	case err != nil:
		return err
	}
	return exit.Silent(code)
}
