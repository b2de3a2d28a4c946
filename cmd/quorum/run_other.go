//go:build !unix

package main

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// newRun returns a stub that reports the platform as unsupported. Stopping a process tree in time
// requires Unix signals.
func newRun() *cobra.Command {
	return &cobra.Command{
		Use:                "run",
		Short:              "Run a command while holding a lock (not supported on " + runtime.GOOS + ")",
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return exit.Usagef("quorum run is not supported on %s", runtime.GOOS)
		},
	}
}

// jobCommands returns no subcommands, because only run needs them.
func jobCommands() []*cobra.Command { return nil }
