package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

// explain is an invocation of quorum sim explain.
type explain struct {
	file    string
	out     string
	source  bool
	against string
	from    time.Duration
	to      time.Duration
	seed    uint64
	seeded  bool // --seed was given
	random  randomSource
}

func newExplain() *cobra.Command {
	x := &explain{}
	cmd := &cobra.Command{
		Use:   "explain [flags] [NAME]",
		Short: "Render a failure scenario as an HTML timeline",
		Long: `Simulate the scenario NAME and render it as a self-contained HTML page. The
timeline shows each client and store, their messages, and when each client's
lease is valid.

Without NAME, list the built-in scenarios. Use --file for a custom scenario.

With --seed, draw the run that quorum sim makes with the same seed and flags,
including the recovery after the faults stop.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 || (len(args) == 1 && x.file != "") {
				return exit.Usagef("specify either one scenario name or --file; see quorum sim explain --help")
			}
			return nil
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return scenario.Modes(), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return x.run(args, cmd.Flags().Changed, cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVarP(&x.out, "output", "o", "", "output file, or - for standard output (default: NAME.html)")
	f.StringVar(&x.file, "file", "", "scenario file to render")
	f.DurationVar(&x.from, "from", 0, "start of the time range to render, such as 5m")
	f.DurationVar(&x.to, "to", 0, "end of the time range to render (default: end of the run)")
	f.StringVar(&x.against, "against", "", "compare with another algorithm: redlock")
	f.BoolVar(&x.source, "source", false, "print the scenario's source, for use as a template")
	f.Uint64Var(&x.seed, "seed", 0, "seed of the run to draw; without NAME or --file, a run of plain quorum sim")
	x.random.register(cmd)
	return cmd
}

func listModes(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, name := range scenario.Modes() {
		title := scenario.Title(name)
		if scenario.Source(name) == nil {
			title += " (timeline only)"
		}
		fmt.Fprintf(t, "%s\t%s\n", name, title)
	}
	return t.Flush()
}

func (x *explain) run(args []string, given func(flag string) bool, stdout io.Writer) error {
	x.seeded = given("seed")
	hasScenario := len(args) == 1 || x.file != ""
	if x.seeded && !hasScenario {
		return x.runRandom(given, stdout)
	}
	if i := slices.IndexFunc(fileFlags, given); i >= 0 {
		return exit.Usagef("--%s requires --seed, and cannot be combined with a scenario name or --file", fileFlags[i])
	}
	if !hasScenario {
		return listModes(stdout)
	}
	return x.runScenario(args, stdout)
}

// runRandom draws a run of plain quorum sim.
func (x *explain) runRandom(given func(flag string) bool, stdout io.Writer) error {
	if x.source || x.against != "" {
		return exit.Usagef("--source and --against require a scenario name or --file")
	}
	if err := x.random.check(given); err != nil {
		return err
	}
	r, err := x.replay(&x.random)
	if err != nil {
		return exit.Usagef("--seed %d: %v", x.seed, err)
	}
	show := x.timeline(fmt.Sprintf("The random run of seed %d", x.seed), r)
	show.Name = x.random.flags(x.seed)
	return x.draw(show, fmt.Sprintf("seed-%d.html", x.seed), stdout)
}

// builtIn returns the file of a built-in scenario, or nil if it has none and the flags need none.
func (x *explain) builtIn(name string) ([]byte, error) {
	if !slices.Contains(scenario.Modes(), name) {
		return nil, exit.Usagef("unknown scenario %q; use --file for a scenario file, or one of %s", name, strings.Join(scenario.Modes(), ", "))
	}
	text := scenario.Source(name)
	needsFile := x.source || x.against != "" || x.seeded
	if text == nil && needsFile {
		return nil, exit.Usagef("%s does not support --against, --seed or --source, because it has no scenario file; "+
			"choose a scenario that quorum sim explain does not list as \"timeline only\"", name)
	}
	return text, nil
}

// runScenario draws a built-in scenario or a file, or prints its source.
func (x *explain) runScenario(args []string, stdout io.Writer) (err error) {
	name, page, text := "--file "+shell.Quote(x.file), "scenario.html", []byte(nil)
	if x.file != "" {
		if text, err = machinestores.ReadFile(x.file); err != nil {
			return exit.Usagef("%v", err)
		}
	} else {
		name, page = args[0], args[0]+".html"
		if text, err = x.builtIn(name); err != nil {
			return err
		}
	}
	if x.source {
		_, err := stdout.Write(text)
		return err
	}
	m, err := x.play(name, text)
	if err != nil {
		return exit.Usagef("%s: %v", name, err)
	}
	other, err := x.comparison(name, text)
	if err != nil {
		return err
	}
	if other != nil {
		name += " --against " + x.against
	}
	if x.seeded {
		name += fmt.Sprintf(" --seed %d", x.seed)
	}
	show := x.timeline(m.Title, m.Report)
	show.Name, show.Text, show.Link, show.Beside = name, m.Text, m.Link, other
	return x.draw(show, page, stdout)
}

// timeline returns the selected part of a run.
func (x *explain) timeline(title string, r *sim.Report) *simpage.Show {
	return &simpage.Show{Title: title, Trace: r.Trace, Violations: r.Violations, From: x.from, To: min(cmp.Or(x.to, x.end(r.Trace)), x.end(r.Trace))}
}

// end returns the end of a run. With --seed, the run continues after the faults stop.
func (x *explain) end(t *sim.Trace) time.Duration {
	if x.seeded {
		return simpage.End(t)
	}
	return t.Config.Duration
}

func (x *explain) draw(show *simpage.Show, defaultPath string, stdout io.Writer) error {
	if show.From < 0 || show.From >= show.To {
		return exit.Usagef("--from must be before --to and before the end of the run, %v", x.end(show.Trace))
	}
	if show.Beside != nil { // the runs share a time axis
		show.To = max(show.To, show.Beside.To)
	}
	var page bytes.Buffer
	if err := simpage.Page(&page, *show); err != nil {
		return err
	}
	return x.write(cmp.Or(x.out, defaultPath), page.Bytes(), stdout)
}

// comparison runs the same scenario with the algorithm selected by --against.
func (x *explain) comparison(name string, text []byte) (*simpage.Show, error) {
	switch x.against {
	case "":
		return nil, nil
	case "redlock":
	default:
		return nil, exit.Usagef("--against %q: only redlock is supported", x.against)
	}
	f, err := scenario.ParseRedlock(text)
	if err != nil {
		return nil, exit.Usagef("%s does not support --against: %v", name, err)
	}
	r, err := x.simulate(f)
	if err != nil {
		return nil, exit.Usagef("%s with --against: %v", name, err)
	}
	title := "The same scenario with plain Redlock"
	if r.Trace.Config.Stores == 1 {
		title = "The same scenario with a single Redis lock (not Redlock)"
	}
	return x.timeline(title, r), nil
}

// play simulates the named failure mode, or the scenario in text.
func (x *explain) play(name string, text []byte) (*scenario.Mode, error) {
	if x.file == "" && !x.seeded {
		return scenario.Play(name)
	}
	f, err := scenario.Parse(text)
	if err != nil {
		return nil, err
	}
	r, err := x.simulate(f)
	return &scenario.Mode{Title: cmp.Or(f.Title, x.file), Text: f.Text, Link: f.Link, Report: r}, err
}

// simulate runs a scenario file once.
func (x *explain) simulate(f *scenario.File) (*sim.Report, error) {
	if x.seeded {
		return x.replay(&fileSource{file: f})
	}
	return f.Show(x.part())
}

// replay repeats the run that quorum sim makes for --seed.
func (x *explain) replay(w source) (*sim.Report, error) {
	r := runSeed(w, x.seed, true)
	return r, x.part().Check(r.Trace)
}

func (x *explain) part() scenario.Range { return scenario.Range{From: x.from, To: x.to} }

func (x *explain) write(out string, page []byte, stdout io.Writer) error {
	if out == "-" {
		_, err := stdout.Write(page)
		return err
	}
	wrote := "wrote"
	if before, err := os.ReadFile(out); err == nil && x.out == "" {
		if !simpage.IsPage(before) {
			return exit.Usagef("%s exists and is not a timeline page; choose another file with --output", out)
		}
		wrote = "replaced"
	}
	if err := os.WriteFile(out, page, 0o644); err != nil {
		return err
	}
	_, err := fmt.Fprintf(stdout, "%s %s; open it in a browser\n", wrote, out)
	return err
}
