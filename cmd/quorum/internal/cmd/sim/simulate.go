// Package sim implements quorum sim, which runs the lock protocol under simulated faults and
// reports the results, and quorum check, which analyzes the logs of real clients.
package sim

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

// command is an invocation of quorum sim.
type command struct {
	random    randomSource
	file      string
	seeds     int
	firstSeed uint64
	budget    time.Duration // a time budget that replaces seeds
	version   string
	jobs      int
	trace     bool
	json      bool
}

// New returns the sim subcommand.
func New() *cobra.Command {
	c := &command{}
	cmd := &cobra.Command{
		Use:   "sim [flags]",
		Short: "Test the protocol under simulated faults",
		Long: `Run one deterministic simulation of the lock protocol per seed. The seed
determines the stores, workload and faults: partitions, lost and delayed
messages, store crashes, data loss, hangs and rejections, clock jumps, and
client pauses and crashes. Flags fix individual parameters for all seeds.

Each run is checked for overlapping holders, non-increasing fencing tokens,
stale writes that pass a fence, and leaked votes. After the faults stop, every
waiting client must acquire its lock. Every 20th seed runs twice to verify
determinism.

Violations are printed with commands to reproduce them, and the first with a
minimal list of faults.

Exit codes:
  0        no violation
  64       usage error
  70       violation found
  128+n    interrupted by signal n`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return exit.Usagef("sim accepts only the subcommands explain and size; see quorum sim --help")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.version = cmd.Root().Version
			return c.run(cmd.Flags().Changed, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	c.random.register(cmd)
	f := cmd.Flags()
	f.IntVar(&c.seeds, "seeds", 1000, "number of seeds to run")
	f.DurationVar(&c.budget, "for", 0, "run as many seeds as this time allows")
	f.Uint64Var(&c.firstSeed, "seed", 0, "first seed (default: random)")
	f.IntVar(&c.jobs, "jobs", runtime.GOMAXPROCS(0), "number of seeds to run in parallel")
	f.BoolVar(&c.trace, "trace", false, "run only --seed and print its events")
	f.BoolVar(&c.json, "json", false, "print the summary and the violations as one JSON object")
	f.StringVar(&c.file, "file", "", "scenario file to run; for the format, see go doc github.com/quorumlock/quorum/cmd/quorum@latest")
	cmd.AddCommand(newExplain(), newSize())
	return cmd
}

func (c *command) run(given func(flag string) bool, stdout, stderr io.Writer) error {
	w, err := c.source(given)
	if err != nil {
		return err
	}
	switch {
	case c.seeds < 1 || c.jobs < 1 || (given("for") && c.budget <= 0):
		return exit.Usagef("--seeds, --jobs and --for must be positive")
	case c.seeds > math.MaxInt32:
		return exit.Usagef("--seeds %d: must be at most %d", c.seeds, math.MaxInt32)
	case given("for") && (given("seeds") || c.trace):
		return exit.Usagef("--for cannot be combined with --seeds or --trace")
	case c.trace && c.json:
		return exit.Usagef("use either --trace or --json")
	case c.trace && !given("seed"):
		return exit.Usagef("--trace requires --seed")
	case c.trace && given("seeds"):
		return exit.Usagef("--trace shows a single run and cannot be combined with --seeds")
	}
	if c.trace {
		return printTrace(w, c.firstSeed, stdout)
	}
	if !given("seed") {
		c.firstSeed = rand.Uint64() >> 40 // short enough to retype
	}
	return c.runSeeds(w, stdout, stderr)
}

// source returns the simulation described by the flags or the scenario file.
func (c *command) source(given func(flag string) bool) (source, error) {
	if c.file == "" {
		return &c.random, c.random.check(given)
	}
	return openFile(c.file, given)
}

// printTrace runs one seed and prints its events.
func printTrace(w source, seed uint64, stdout io.Writer) error {
	r := runSeed(w, seed, true)
	if len(r.Trace.Events) > scenario.MaxTraced {
		return exit.Usagef("--trace: the run has more than %d events; use a shorter duration or fewer clients, or omit --trace", scenario.MaxTraced)
	}
	if err := simpage.Text(stdout, r.Trace, r.Violations); err != nil {
		return err
	}
	if len(r.Violations) > 0 {
		return exit.Silent(exit.Failed)
	}
	return nil
}

// runSeeds runs all seeds and prints a summary. On a signal it summarizes the completed seeds and
// returns the shell's exit code for that signal.
func (c *command) runSeeds(w source, stdout, stderr io.Writer) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	first, n := c.firstSeed, c.seeds
	runner := &seedRunner{run: func(seed uint64) *sim.Report { return runSeed(w, seed, false) }, progress: newProgress(stderr, n)}
	if c.budget > 0 {
		n = math.MaxInt32
		runner.progress.n = 0
		runner.until = time.Now().Add(c.budget)
	}
	total := runner.all(first, n, c.jobs, signals)
	if err := c.writeResult(stdout, runner, w); err != nil {
		return err
	}
	var errs []error
	if len(runner.failed) > 0 {
		errs = append(errs, exit.Silent(exit.Failed))
	}
	for _, seed := range runner.nondeterministic {
		errs = append(errs, &exit.Error{Code: exit.Failed, Err: fmt.Errorf("seed %d is not deterministic; please report this bug", seed)})
	}
	if s, ok := runner.stopped.(syscall.Signal); ok && total.Runs < n {
		text := fmt.Errorf("stopped after %d of %d seeds", total.Runs, n)
		if c.budget > 0 {
			text = fmt.Errorf("stopped after %d seeds, before %v had elapsed", total.Runs, c.budget)
		}
		errs = append(errs, &exit.Error{Code: exit.Signal + int(s), Err: text})
	}
	return errors.Join(errs...)
}

// writeResult prints the summary and the violations of a runner that has finished.
func (c *command) writeResult(stdout io.Writer, runner *seedRunner, w source) error {
	if c.json {
		return c.writeJSON(stdout, runner, w)
	}
	runner.total.Config = w.config(c.firstSeed, false)
	if err := writeSummary(stdout, &runner.total, c.firstSeed); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "\n%s.\n", conclusion(&runner.total, runner.failed))
	if len(runner.failed) > 0 {
		writeViolations(stdout, runner.failed, w, c.version)
	}
	return nil
}
