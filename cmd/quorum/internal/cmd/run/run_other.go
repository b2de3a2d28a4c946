//go:build !unix

package run

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// Stopping a process tree in time requires Unix signals, and a background process requires sessions.

func New() *cobra.Command        { return unsupported("run", "Run a command while holding a lock") }
func NewAcquire() *cobra.Command { return unsupported("acquire", "Acquire a lock for several steps") }
func NewRelease() *cobra.Command { return unsupported("release", "Release the lock of a handle") }
func NewHeld() *cobra.Command    { return unsupported("held", "Check the lock of a handle") }

// unsupported returns a subcommand that reports the platform as unsupported.
func unsupported(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              short + " (not supported on " + runtime.GOOS + ")",
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return exit.Usagef("quorum %s is not supported on %s, because it needs Unix signals; "+
				"run it in WSL or a Linux container, or take the lock from Go or Python", name, runtime.GOOS)
		},
	}
}

// JobCommands returns no subcommands, because only run and acquire need them.
func JobCommands() []*cobra.Command { return nil }
