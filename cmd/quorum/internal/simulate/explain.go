package simulate

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
	"github.com/quorumlock/quorum/internal/machinestores"
	"github.com/quorumlock/quorum/internal/simpage"
)

// explain is an invocation of quorum sim explain.
type explain struct {
	file    string
	out     string
	source  bool
	against string
	from    time.Duration
	to      time.Duration
}

func newExplain() *cobra.Command {
	x := &explain{}
	cmd := &cobra.Command{
		Use:   "explain [flags] [NAME]",
		Short: "Render a failure scenario as an HTML timeline",
		Long: `Simulate the scenario NAME and render it as a self-contained HTML page. The timeline shows
each client and store, their messages, and when each client's lease is valid.

Without NAME, list the built-in scenarios. Use --file for a custom scenario.`,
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
			if len(args) == 0 && x.file == "" {
				return listModes(cmd.OutOrStdout())
			}
			return x.run(args, cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVarP(&x.out, "output", "o", "", "output file, or - for standard output (default: NAME.html)")
	f.StringVar(&x.file, "file", "", "scenario file to render")
	f.DurationVar(&x.from, "from", 0, "start of the time range to render, such as 5m")
	f.DurationVar(&x.to, "to", 0, "end of the time range to render (default: end of the run)")
	f.StringVar(&x.against, "against", "", "compare with another algorithm: redlock")
	f.BoolVar(&x.source, "source", false, "print the scenario's source, for use as a template")
	return cmd
}

func listModes(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, name := range scenario.Modes() {
		fmt.Fprintf(t, "%s\t%s\n", name, scenario.Title(name))
	}
	return t.Flush()
}

func unknownScenario(name string) error {
	if strings.ContainsAny(name, "./") { // no built-in scenario has such a name
		return exit.Usagef("unknown scenario %q; to render a scenario file, use quorum sim explain --file %s", name, name)
	}
	return exit.Usagef("unknown scenario %q; use one of %s, or --file for a scenario file", name, strings.Join(scenario.Modes(), ", "))
}

func (x *explain) run(args []string, stdout io.Writer) error {
	name, text := "--file "+x.file, []byte(nil)
	if x.file != "" {
		var err error
		if text, err = machinestores.ReadFile(x.file); err != nil {
			return exit.Usagef("%v", err)
		}
	} else {
		name = args[0]
		text = scenario.Source(name)
		if text == nil {
			return unknownScenario(name)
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
	if end := m.Report.Trace.Config.Duration; x.from < 0 || x.to < 0 || x.from >= cmp.Or(min(x.to, end), end) {
		return exit.Usagef("--from must be before --to and before the end of the run, %v", end)
	}
	var page bytes.Buffer
	show := simpage.Show{Name: name, Title: m.Title, Text: m.Text, Link: m.Link, Trace: m.Report.Trace, Violations: m.Report.Violations,
		From: x.from, To: min(x.to, m.Report.Trace.Config.Duration), Beside: other}
	if err := simpage.Page(&page, show); err != nil {
		return err
	}
	return x.write(args, page.Bytes(), stdout)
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
	r, err := f.Show(x.part())
	if err != nil {
		return nil, exit.Usagef("%s with --against: %v", name, err)
	}
	title := "The same scenario with plain Redlock"
	if r.Trace.Config.Stores == 1 {
		title = "The same scenario with a single Redis lock (not Redlock)"
	}
	return &simpage.Show{Title: title, Trace: r.Trace, Violations: r.Violations, From: x.from, To: min(x.to, r.Trace.Config.Duration)}, nil
}

// play simulates the named failure mode, or the scenario in text.
func (x *explain) play(name string, text []byte) (*scenario.Mode, error) {
	if x.file == "" {
		return scenario.Play(name)
	}
	f, err := scenario.Parse(text)
	if err != nil {
		return nil, err
	}
	f.Title = cmp.Or(f.Title, x.file)
	return f.Mode(x.part())
}

func (x *explain) part() scenario.Range { return scenario.Range{From: x.from, To: x.to} }

func (x *explain) write(args []string, page []byte, stdout io.Writer) error {
	out := x.out
	if out == "" && len(args) == 1 {
		out = args[0] + ".html"
	} else if out == "" {
		out = "scenario.html"
	}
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
