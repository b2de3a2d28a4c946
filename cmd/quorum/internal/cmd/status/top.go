package status

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/top"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

func NewTop() *cobra.Command {
	var flags watchFlags
	cmd := &cobra.Command{
		Use:   "top [flags]",
		Short: "Monitor stores and locks in the terminal",
		Long: `Show a live view of quorum health, failing stores, holders and waiters. Press
space and b to page, and q to quit.

LEFT is the time until a lock expires unless it is renewed. Locks that need
attention are listed first.

If the output is not a terminal, top prints one snapshot, or repeats it with
--interval. Scripts should use quorum status --json and quorum list --json.

top locks only a reserved key, to test writes. It sends each store at most about
200 requests per second, so large numbers of locks are refreshed less often.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			stderr := cmd.ErrOrStderr()
			out, isFile := cmd.OutOrStdout().(*os.File)
			isScreen := isFile && top.IsScreen(out)
			if isScreen {
				stderr = io.Discard // messages would corrupt the display, which shows the same information
			}
			w, err := flags.watch(ctx, stderr)
			if err != nil {
				return err
			}
			defer w.close(ctx, stop)
			w.session.Reporter.ShowsLoss.Store(true)
			if isScreen {
				go w.Run(ctx) // ends with the command
				return top.Show(ctx, w.Watcher, os.Stdin, out)
			}
			for {
				if err := top.Plain(cmd.OutOrStdout(), w.Poll(ctx)); err != nil || !cmd.Flags().Changed("interval") || !delay.Sleep(ctx, flags.interval) {
					return err
				}
			}
		},
	}
	flags.register(cmd, "polling interval")
	return cmd
}
