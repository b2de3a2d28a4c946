package sim

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// size is an invocation of quorum sim size. It compares all combinations of its list flags.
type size struct {
	faultLoad
	stores     []int
	ttls       []time.Duration
	orders     []string
	strategies []string
	callLimit  time.Duration
	renewEvery time.Duration
	against    string
	seeds      int
	firstSeed  uint64
}

func newSize() *cobra.Command {
	s := &size{}
	var load, file string
	cmd := &cobra.Command{
		Use:   "size [flags]",
		Short: "Estimate the number of stores and the TTL you need",
		Long: `Simulate jobs under the given fault rates. For each number of stores and TTL,
estimate how many jobs per million have these outcomes:

  lost         the lock is lost before the job finishes
  no lock      a free lock cannot be acquired within 30 seconds
  two holders  another client has a valid lease at the same time
  stale write  the job writes after a later holder has written, for example
               after a pause; only a resource that checks fencing tokens rejects
               such a write

The command recommends the fewest stores, and then the shortest TTL, with at
most 10 lost locks and 100 failed acquisitions. The TTL must also outlast
--pause at the worst moment. A shorter TTL frees a crashed job's lock sooner.
The command recommends more stores only for a gain that exceeds the sampling
noise.

A job stops when a fifth of the TTL is left, which is the default margin of Do,
Elect, partitions and quorum run. Each restart waits until this would succeed:
quorum status --spare 1

The simulation assumes that every outage or restart wipes the store's data,
although stores such as PostgreSQL and etcd keep theirs.

  quorum sim size --hold 30s --outage 5m/month --loss 1% --pause 2s
  quorum sim size --stores 3 --ttl 15s --restarts 10s/week --against redlock

Omitted fault rates come from --load: calm has no faults, and hostile has a poor
network and frequent faults.`,
		Args: exit.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := applyScenario(cmd, file); err != nil {
				return err
			}
			if err := s.load(load, cmd.Flags().Changed); err != nil {
				return err
			}
			return s.run(cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.IntSliceVar(&s.stores, "stores", []int{1, 3, 5}, "numbers of stores to compare")
	f.DurationSliceVar(&s.ttls, "ttl", []time.Duration{5 * time.Second, 15 * time.Second, 30 * time.Second}, "TTLs to compare")
	f.StringSliceVar(&s.orders, "order", []string{scenario.OrderName(core.DefaultOrder)}, "orders to compare: "+scenario.OrderNames)
	f.StringSliceVar(&s.strategies, "strategy", []string{"majority"}, "strategies to compare: majority or unanimous")
	f.StringVar(&s.against, "against", "", "compare with another algorithm: redlock")
	f.DurationVar(&s.callLimit, "call-limit", 0, "timeout of each call to a store (default: TTL/(stores+1), at most 1s)")
	f.DurationVar(&s.renewEvery, "renew-every", 0, "renewal interval (default: a third of the TTL)")
	s.register(f)
	f.StringVar(&file, "file", "", "read the stores, timing, network and hold time from this scenario file; flags override it")
	f.StringVar(&load, "load", "typical", "preset for omitted flags: calm, typical or hostile")
	f.IntVar(&s.seeds, "seeds", 6, "precision; each seed simulates 50 jobs per case")
	f.Uint64Var(&s.firstSeed, "seed", 1, "first seed")
	return cmd
}

// applyScenario sets the flags that the command line omits from a scenario file, if there is one.
func applyScenario(cmd *cobra.Command, path string) error {
	if path == "" {
		return nil
	}
	w, err := readFile(path)
	if err != nil {
		return err
	}
	flags, ignored := w.file.SizingFlags()
	for name, value := range flags {
		if cmd.Flags().Changed(name) {
			continue
		}
		if err := cmd.Flags().Set(name, value); err != nil {
			return exit.Usagef("%s: %v", path, err)
		}
	}
	if len(ignored) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "quorum: %s: sim size ignores %s; set fault rates with --outage, --pause and --restarts\n", path, strings.Join(ignored, ", "))
	}
	return nil
}

// setups returns the configurations selected by the flags.
func (s *size) setups() ([]setup, error) {
	if s.seeds < 1 {
		return nil, exit.Usagef("--seeds %d: must be at least 1", s.seeds)
	}
	if s.against != "" && s.against != "redlock" {
		return nil, exit.Usagef("--against %q: only redlock is supported", s.against)
	}
	if len(s.orders) == 0 || len(s.strategies) == 0 {
		return nil, exit.Usagef("--order and --strategy must not be empty; omit a flag to use its default")
	}
	var out []setup
	for _, n := range s.stores {
		if n < 1 || n > core.MaxMembers {
			return nil, exit.Usagef("--stores %d: must be between 1 and %d", n, core.MaxMembers)
		}
		for _, ttl := range s.ttls {
			if ttl < 100*time.Millisecond || ttl > 10*time.Minute {
				return nil, exit.Usagef("--ttl %v: must be between 100ms and 10m", ttl)
			}
			for _, order := range s.orders {
				for _, strategy := range s.strategies {
					row, err := s.setup(n, ttl, order, strategy)
					if err != nil {
						return nil, err
					}
					out = append(out, row)
					if s.against != "" {
						scenario.AsRedlock(&row.Config)
						row.redlock = true
						out = append(out, row)
					}
				}
			}
		}
	}
	return out, nil
}

func (s *size) setup(stores int, ttl time.Duration, order, strategy string) (row setup, err error) {
	row.Config = sim.Config{
		Stores: stores, TTL: ttl, MaxTTL: max(ttl, core.DefaultMaxTTL), CallLimit: s.callLimit, RenewEvery: s.renewEvery, Rates: true,
		Margin: core.DefaultMargin(ttl),
	}
	row.strategy = strategy
	if row.Order, err = scenario.ParseOrder(order); err != nil {
		return row, exit.Usagef("--order: %v", err)
	}
	if row.Rule, err = scenario.ParseStrategy(strategy, stores); err != nil {
		return row, exit.Usagef("--strategy: %v", err)
	}
	if row.RenewEvery == 0 {
		row.RenewEvery = core.DefaultRenewEvery(ttl)
	}
	if row.RenewEvery < time.Millisecond || row.RenewEvery > ttl/2 {
		return row, exit.Usagef("--renew-every %v: must be between 1ms and half of the TTL, %v", row.RenewEvery, ttl)
	}
	if row.CallLimit < 0 {
		return row, exit.Usagef("--call-limit %v: must be positive", row.CallLimit)
	}
	return row, newJob(&s.faultLoad, row).check()
}

func (s *size) run(stdout io.Writer) error {
	rows, err := s.setups()
	if err != nil {
		return err
	}
	results := make([]outcome, len(rows))
	running := sync.WaitGroup{}
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for i, row := range rows {
		slots <- struct{}{}
		running.Go(func() {
			results[i] = newJob(&s.faultLoad, row).estimate(50*s.seeds, s.firstSeed)
			results[i].ttlTooShort = s.pause.duration > 0 && !s.outlasts(row.TTL, s.pause.duration)
			<-slots
		})
	}
	running.Wait()
	_ = printWrapped(stdout, s.describe()+"\n\nOutcomes per million jobs:\n")
	s.table(stdout, rows, results)
	return printWrapped(stdout, "\n"+s.advice(rows, results))
}

func printWrapped(w io.Writer, text string) (err error) {
	for line := range strings.SplitSeq(text, "\n") {
		err = layout.Paragraph(w, "", line)
	}
	return err
}

// table prints the results, omitting optional columns that do not vary.
func (s *size) table(stdout io.Writer, rows []setup, results []outcome) {
	t := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	line := func(lock, stores, ttl, order, strategy string, rest ...string) {
		cells := []string{stores, ttl}
		if s.against != "" {
			cells = append(cells, lock)
		}
		if len(s.orders) > 1 {
			cells = append(cells, order)
		}
		if len(s.strategies) > 1 {
			cells = append(cells, strategy)
		}
		_, _ = fmt.Fprintln(t, strings.Join(append(cells, rest...), "\t")+"\t")
	}
	line("lock", "stores", "TTL", "order", "strategy", "lost", "no lock", "two holders", "stale write")
	for i, row := range rows {
		o := &results[i]
		lock := "quorum"
		if row.redlock {
			lock = "Redlock"
		}
		line(lock, fmt.Sprint(row.Stores), shortTime(row.TTL), scenario.OrderName(row.Order), row.strategy,
			perMillion(o.lost), perMillion(o.unavailable), perMillion(o.overlap), perMillion(o.stale))
	}
	_ = t.Flush()
}

// perMillion formats a probability as a count per million with two significant digits.
func perMillion(p float64) string {
	n := p * million
	switch {
	case n == 0:
		return "0"
	case n < 1:
		return "<1"
	}
	unit := 1
	for n/float64(unit) >= 100 {
		unit *= 10
	}
	return fmt.Sprint(int(n/float64(unit)+0.5) * unit)
}
