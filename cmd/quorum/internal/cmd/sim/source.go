package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
	"github.com/quorumlock/quorum/internal/sim"
)

// source is a source of simulations: a randomSource or a fileSource.
type source interface {
	config(seed uint64, trace bool) sim.Config
	run(seed uint64, cfg sim.Config) *sim.Report // cfg may have fewer faults than config returned
	flags(seed uint64) string                    // the flags that select the run of a seed
}

// runSeed runs the simulation for a seed.
func runSeed(w source, seed uint64, trace bool) *sim.Report {
	return w.run(seed, w.config(seed, trace))
}

// replayCommand returns the command that reproduces a seed.
func replayCommand(w source, seed uint64) string { return "quorum sim " + w.flags(seed) + " --trace" }

// fileSource simulates a scenario file. The seed determines what the file leaves unspecified: the
// order of simultaneous events, message latencies and the workload's actions.
type fileSource struct {
	path string
	file *scenario.File
}

// fileFlags are the flags whose values a scenario file sets itself.
var fileFlags = []string{"stores", "strategy", "ttl", "order", "drift", "clients", "duration"}

func openFile(path string, given func(flag string) bool) (*fileSource, error) {
	if i := slices.IndexFunc(fileFlags, given); i >= 0 {
		return nil, exit.Usagef("--%s cannot be combined with --file; set it in the scenario file", fileFlags[i])
	}
	return readFile(path)
}

func readFile(path string) (*fileSource, error) {
	text, err := machinestores.ReadFile(path)
	if err != nil {
		return nil, exit.Usagef("--file: %v", err)
	}
	file, err := scenario.Parse(text)
	if err != nil {
		return nil, exit.Usagef("%s: %v", path, err)
	}
	return &fileSource{path, file}, nil
}

func (w *fileSource) config(_ uint64, trace bool) sim.Config { return w.file.Config(trace) }

func (w *fileSource) run(seed uint64, cfg sim.Config) *sim.Report { return w.file.Run(seed, cfg) }

func (w *fileSource) flags(seed uint64) string {
	return fmt.Sprintf("--file %s --seed %d", shell.Quote(w.path), seed)
}

// randomSource is a simulation whose parameters are chosen by the seed, except for the non-zero
// fields set by flags.
type randomSource struct {
	stores   int
	strategy string
	ttl      time.Duration
	order    string
	drift    string
	clients  int
	duration time.Duration

	base sim.Config // derived from the flags by check
}

func (w *randomSource) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.IntVar(&w.stores, "stores", 0, "number of stores, 1 to 16 (default: chosen by the seed)")
	f.StringVar(&w.strategy, "strategy", "majority", "which stores must agree: majority or unanimous")
	f.DurationVar(&w.ttl, "ttl", 0, "TTL of locks (default: chosen by the seed)")
	f.StringVar(&w.order, "order", "", "order in which to query the stores: "+scenario.OrderNames+" (default: chosen by the seed)")
	f.StringVar(&w.drift, "drift", "1%", "maximum difference between clock rates, 0.0001% to 50%")
	f.IntVar(&w.clients, "clients", 0, "number of clients (default: chosen by the seed)")
	f.DurationVar(&w.duration, "duration", 0, "simulated time until the faults stop (default: chosen by the seed)")
}

// check validates the flags and sets base.
func (w *randomSource) check(given func(flag string) bool) error {
	switch {
	case given("stores") && w.stores < 1:
		return exit.Usagef("--stores %d: must be at least 1", w.stores)
	case given("clients") && w.clients < 1:
		return exit.Usagef("--clients %d: must be at least 1", w.clients)
	case given("ttl") && w.ttl <= 0:
		return exit.Usagef("--ttl %v: must be positive", w.ttl)
	case given("duration") && w.duration <= 0:
		return exit.Usagef("--duration %v: must be positive", w.duration)
	case w.stores > core.MaxMembers:
		return exit.Usagef("--stores %d: must be between 1 and %d", w.stores, core.MaxMembers)
	}
	w.base = sim.Config{Stores: w.stores, TTL: w.ttl, MaxTTL: 2 * w.ttl, Clients: w.clients, Duration: w.duration}
	if _, err := scenario.ParseStrategy(w.strategy, 1); err != nil {
		return exit.Usagef("--strategy: %v", err)
	}
	var err error
	if w.order != "" {
		w.base.KeepOrder = true
		if w.base.Order, err = scenario.ParseOrder(w.order); err != nil {
			return exit.Usagef("--order: %v", err)
		}
	}
	if w.base.DriftPPM, err = scenario.ParseDrift(w.drift); err != nil {
		return exit.Usagef("--drift: %v", err)
	}
	if err := w.base.Check(); err != nil {
		return exit.Usagef("%v", err)
	}
	return nil
}

func (w *randomSource) config(seed uint64, trace bool) sim.Config {
	cfg := sim.Random(w.base, sim.Seeded(seed))
	cfg.Rule, _ = scenario.ParseStrategy(w.strategy, cfg.Stores)
	cfg.Trace = trace
	return cfg
}

func (w *randomSource) run(seed uint64, cfg sim.Config) *sim.Report {
	world := sim.NewWorld(cfg, sim.Seeded(seed))
	scenario.StopLongTrace(world)
	r := world.Run()
	r.Seed = seed
	return r
}

// flags omits those that have their defaults.
func (w *randomSource) flags(seed uint64) string {
	flags := fmt.Sprintf("--seed %d", seed)
	add := func(flag, value, defaultValue string) {
		if value != defaultValue {
			flags += " --" + flag + " " + shell.Quote(value)
		}
	}
	add("stores", strconv.Itoa(w.stores), "0")
	add("strategy", w.strategy, "majority")
	add("ttl", w.ttl.String(), "0s")
	add("order", w.order, "")
	add("drift", w.drift, "1%")
	add("clients", strconv.Itoa(w.clients), "0")
	add("duration", w.duration.String(), "0s")
	return flags
}
