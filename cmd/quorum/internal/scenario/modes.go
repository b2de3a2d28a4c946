package scenario

import (
	"embed"
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/sim"
)

//go:embed modes
var modes embed.FS

// Modes returns the names of the failure modes in this order: failures that the lock survives,
// violated assumptions, implementation bugs, and the simulator's own test scenarios.
func Modes() []string {
	names := fileModes()
	for _, name := range sim.Scenarios() {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// fileModes returns the failure modes that are defined by scenario files.
func fileModes() []string {
	text, err := modes.ReadFile("modes/index")
	if err != nil {
		panic(err) // cannot happen, because the file is embedded
	}
	return strings.Fields(string(text))
}

// Source returns the file of a failure mode, or nil if it has none. The simulator's own test
// scenarios have none, because Parse does not accept their language.
func Source(name string) []byte {
	text, _ := modes.ReadFile("modes/" + name + ".yaml")
	return text
}

// Mode is a failure mode that was simulated.
type Mode struct {
	Title, Text string // empty lines separate the paragraphs of Text
	Link        string // an optional reference for Text
	Breaks      string // the checker that it fails, if any
	Report      *sim.Report
}

// Mode runs the scenario once, as [File.Show] does.
func (f *File) Mode(part Range) (*Mode, error) {
	r, err := f.Show(part)
	if err != nil {
		return nil, err
	}
	return &Mode{Title: f.Title, Text: f.Text, Link: f.Link, Breaks: f.Breaks, Report: r}, nil
}

// Play simulates a failure mode.
func Play(name string) (*Mode, error) {
	if text := Source(name); text != nil {
		f, err := Parse(text)
		if err != nil {
			return nil, err
		}
		return f.Mode(Range{})
	}
	s, err := sim.Named(name)
	if err != nil {
		return nil, fmt.Errorf("unknown scenario %q; use one of %s", name, strings.Join(Modes(), ", "))
	}
	m := &Mode{Title: s.Title, Text: s.Story, Report: s.Play()}
	if len(s.Breaks) > 0 {
		m.Breaks = s.Breaks[0]
	}
	return m, nil
}

// Title returns the title of a failure mode.
func Title(name string) string {
	if f, err := Parse(Source(name)); err == nil {
		return f.Title
	}
	if s, err := sim.Named(name); err == nil {
		return s.Title
	}
	return ""
}
