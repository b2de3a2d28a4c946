package sim

import (
	"embed"
	"fmt"
	"strings"
	"time"
)

// Scenario is a short scripted history: a configuration, client actions and faults. Its text
// consists of lines such as
//
//	# a comment; the first is the title, and the rest are the description
//	stores 5
//	clients A B
//	ttl 10s
//	at 2s for 30s partition A from a b
//	at 3s A acquires
//
// testdata/README.md describes the format. It is easy to review together with its recorded
// outcome, and needs no YAML parser in the root module. The CLI's scenario files use YAML instead,
// because editors can validate it.
type Scenario struct {
	Title   string
	Story   string // the comments after the first
	Config  Config
	Clients []string
	Actions []Action
	Seed    uint64 // 0 selects the fault-free choices
	Show    []string
	Breaks  []string // the checkers that must find a violation, if the scenario shows a bug
}

// Action is something that a client does at a given true time.
type Action struct {
	At      time.Duration
	Client  int
	Verb    string
	Request Request
}

//go:embed testdata/*.txt
var library embed.FS

// Scenarios returns the names of the built-in scenarios.
func Scenarios() []string {
	entries, err := library.ReadDir("testdata")
	if err != nil {
		panic(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, strings.TrimSuffix(e.Name(), ".txt"))
	}
	return names
}

// Named returns a built-in scenario.
func Named(name string) (*Scenario, error) {
	text, err := library.ReadFile("testdata/" + name + ".txt")
	if err != nil {
		return nil, fmt.Errorf("sim: unknown scenario %q; choose one of %s", name, strings.Join(Scenarios(), ", "))
	}
	return ParseScenario(string(text))
}

// Play runs a scenario.
func (s *Scenario) Play() *Report {
	choices := Calm()
	if s.Seed != 0 {
		choices = Seeded(s.Seed)
	}
	cfg := s.Config
	cfg.Program = func(*Client) {} // only the scenario's actions happen
	sim := NewWorld(cfg, choices)
	held := make([]*Lease, len(s.Clients))
	for _, a := range s.Actions {
		c := sim.clients[a.Client]
		sim.push(event{at: a.At, kind: hook, fn: func() { c.After(0, func() { a.do(c, &held[c.id]) }) }})
	}
	sim.Run()
	if sim.trace != nil {
		sim.trace.Names = s.Clients
	}
	return sim.report
}

// do executes one action. held is the client's latest lease.
func (a *Action) do(c *Client, held **Lease) {
	l := *held
	switch {
	case a.Verb == "acquires" || a.Verb == "tries":
		r := a.Request
		r.Order = c.sim.cfg.Order
		*held = c.Acquire(r, nil)
	case l == nil:
	case a.Verb == "releases":
		l.Release()
	case a.Verb == "cancels":
		l.Cancel()
	case a.Verb == "promotes":
		l.Promote(2)
	case a.Verb == "demotes":
		l.Demote(3)
	default:
		l.Write(a.Verb == "writes anyway")
	}
}
