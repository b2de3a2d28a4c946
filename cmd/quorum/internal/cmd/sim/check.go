package sim

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/sim/locklog"
)

func NewCheck() *cobra.Command {
	var skew time.Duration
	var out string
	cmd := &cobra.Command{
		Use:   "check [flags] FILE...",
		Short: "Check logs for overlapping lock holders",
		Long: `Check the logs of all clients for overlapping holders and out-of-order fencing
tokens. The first 20 violations are reported with their time, key, holders and
log lines. The rest are counted.

Use run --log, acquire --log, or quorum.Log with slog.JSONHandler at debug
level. Files may be in any order, rotated or gzipped, and may contain unrelated
lines. Records may have a prefix, as in Kubernetes, or be wrapped in JSON, as by
journald. Use - for standard input.

The result is inconclusive if:
  - a lock record is truncated, was dropped, or has other field names or units
  - a non-empty file has no lock records
  - a holder's log does not show whether it overlapped with the next holder,
    as after a quorum release by another user or machine

Exit codes:
  0    no violation
  64   usage error, or a file could not be read
  69   inconclusive
  70   violation found`,
		Example: `  quorum check web-1.log web-2.log
  quorum check --skew 5ms -o page.html /var/log/jobs/*.log*`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exit.Usagef("specify the log files of all clients: quorum check FILE...")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if skew < 0 {
				return exit.Usagef("--skew %v: must not be negative", skew)
			}
			var logs locklog.Logs
			for _, name := range args {
				if err := readLog(&logs, name, cmd.InOrStdin()); err != nil {
					return exit.Usagef("%v", err)
				}
			}
			verdict := logs.Judge(skew)
			if out != "" && verdict.Leases > 0 {
				var page bytes.Buffer
				if err := logs.Page(&page, verdict); err != nil {
					return err
				}
				if err := os.WriteFile(out, page.Bytes(), 0o644); err != nil {
					return err
				}
			}
			return printVerdict(verdict, skew, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.Flags().DurationVar(&skew, "skew", 100*time.Millisecond, "maximum clock skew between machines; shorter overlaps are not counted")
	cmd.Flags().StringVarP(&out, "output", "o", "", "write an HTML timeline of the first finding, or else the latest holders, to this file")
	return cmd
}

func readLog(logs *locklog.Logs, name string, stdin io.Reader) error {
	if name == "-" {
		return logs.Read("standard input", stdin)
	}
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return logs.Read(name, file)
}

func printVerdict(v *locklog.Verdict, skew time.Duration, stdout, stderr io.Writer) error {
	for _, gap := range v.Gaps {
		layout.Message(stderr, "%v", gap)
	}
	if v.Leases == 0 {
		layout.Message(stderr, "inconclusive: no lock acquisitions were read; quorum.Log records them at debug level")
		return exit.Silent(exit.Outage)
	}
	printFindings(stdout, v.Findings, v.MoreFindings, "")
	printFindings(stdout, v.Unclear, v.MoreUnclear, "inconclusive, because the first holder may no longer have had the lock:\n")
	if v.Close > 0 {
		_ = layout.PrintLines(stdout, fmt.Sprintf("%s of up to %v ignored as within the clock skew of %v (--skew)",
			count(v.Close, "overlap"), v.Longest.Round(time.Microsecond), skew))
	}
	if v.Late > 0 {
		_ = layout.PrintLines(stdout, fmt.Sprintf("%s detected a lost lock up to %v after the next holder had started; "+
			"writes in that interval are unprotected unless the resource checks fencing tokens", count(v.Late, "job"), v.LateBy.Round(time.Millisecond)))
	}
	result := "no overlapping holders"
	switch {
	case len(v.Findings) > 0:
		result = count(int64(len(v.Findings))+v.MoreFindings, "violation")
	case len(v.Unclear) > 0:
		result = count(int64(len(v.Unclear))+v.MoreUnclear, "inconclusive case")
	case len(v.Gaps) > 0:
		result = "inconclusive, because the logs are incomplete"
	}
	err := layout.PrintLines(stdout, fmt.Sprintf("%s on %s from %s to %s UTC: %s", count(v.Leases, "lease"), count(v.Names, "lock"),
		v.From.UTC().Format(time.DateTime), v.To.UTC().Format(time.DateTime), result))
	switch {
	case len(v.Findings) > 0:
		return exit.Silent(exit.Failed)
	case len(v.Unclear)+len(v.Gaps) > 0:
		return exit.Silent(exit.Outage)
	}
	return err
}

func printFindings(stdout io.Writer, all []locklog.Finding, more int64, title string) {
	for _, f := range all {
		fmt.Fprint(stdout, title)
		title = ""
		for _, line := range f.Lines() {
			fmt.Fprintln(stdout, view.Printable(line))
		}
	}
	if more > 0 {
		fmt.Fprintf(stdout, "and %d more\n", more)
	}
}

func count[N int | int64](n N, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
