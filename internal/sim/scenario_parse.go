package sim

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// ParseScenario reads a scenario. It ignores the recorded result, which follows a line of
// four dashes.
func ParseScenario(text string) (*Scenario, error) {
	input, _, _ := strings.Cut(text, "\n----\n")
	p := parser{s: &Scenario{Config: Config{Open: true, Keys: 1, Clients: 1, Order: core.QuorumAtOnce, Trace: true}}}
	p.s.Config.Plan.Noise.Base = time.Millisecond
	for i, line := range strings.Split(input, "\n") {
		line = strings.TrimSpace(line)
		if comment, ok := strings.CutPrefix(line, "#"); ok {
			p.comment(strings.TrimSpace(comment))
			continue
		}
		if line == "" {
			continue
		}
		if err := p.line(strings.Fields(line)); err != nil {
			return nil, fmt.Errorf("line %d, %q: %w", i+1, line, err)
		}
	}
	s := p.s
	if len(s.Clients) == 0 {
		return nil, fmt.Errorf("missing a line such as \"clients A B\"")
	}
	if s.Config.Duration == 0 {
		return nil, fmt.Errorf("missing a line such as \"until 30s\"")
	}
	s.Config.Clients = len(s.Clients)
	for _, a := range s.Actions {
		s.Config.Keys = max(s.Config.Keys, a.Request.Key+1)
	}
	return s, s.Config.Check()
}

type parser struct{ s *Scenario }

func (p *parser) comment(text string) {
	if p.s.Title == "" {
		p.s.Title = text
		return
	}
	p.s.Story = strings.TrimSpace(p.s.Story + "\n" + text)
}

// line parses a line that is not a comment.
func (p *parser) line(w []string) error {
	if w[0] == "at" {
		return p.at(w[1:])
	}
	for n := min(2, len(w)); n > 0; n-- {
		if set, ok := settings[strings.Join(w[:n], " ")]; ok {
			return set(p.s, w[n:])
		}
	}
	return fmt.Errorf("unknown setting %q", w[0])
}

// at parses an event.
func (p *parser) at(w []string) error {
	if len(w) < 2 {
		return fmt.Errorf("expected a time and an event after \"at\"")
	}
	at, err := time.ParseDuration(w[0])
	if err != nil {
		return err
	}
	if c := p.client(w[1]); c >= 0 {
		return p.action(Action{At: at, Client: c}, w[2:])
	}
	f := Fault{At: at}
	w = w[1:]
	if w[0] == "for" && len(w) > 2 {
		if f.For, err = time.ParseDuration(w[1]); err != nil {
			return err
		}
		w = w[2:]
	}
	return p.fault(f, w)
}

func (p *parser) client(name string) int { return slices.Index(p.s.Clients, name) }

// action parses an action of a client.
func (p *parser) action(a Action, w []string) error {
	if len(w) == 0 {
		return fmt.Errorf("missing action for client %s", p.s.Clients[a.Client])
	}
	a.Verb = w[0]
	a.Request.Wait = -1
	w = w[1:]
	switch a.Verb {
	case "tries":
		a.Request.Wait = 0
	case "acquires", "releases", "writes", "cancels", "promotes", "demotes":
	default:
		return fmt.Errorf("unknown action %q; use acquires, tries, promotes, demotes, writes, cancels or releases", a.Verb)
	}
	for len(w) > 0 {
		n, err := a.parseModifier(w)
		if err != nil {
			return err
		}
		w = w[n:]
	}
	p.s.Actions = append(p.s.Actions, a)
	return nil
}

// parseModifier parses one modifier of an action and returns the number of words consumed.
func (a *Action) parseModifier(w []string) (int, error) {
	value := func() string {
		if len(w) > 1 {
			return w[1]
		}
		return ""
	}
	var err error
	switch w[0] {
	case "shared":
		a.Request.Mode = core.Shared
		return 1, nil
	case "unrenewed":
		a.Request.NoRenew = true
		return 1, nil
	case "anyway":
		a.Verb = "writes anyway"
		return 1, nil
	case "key":
		if a.Request.Key, err = strconv.Atoi(value()); err == nil && (a.Request.Key < 0 || a.Request.Key > 99) {
			err = fmt.Errorf("key %d is not between 0 and 99", a.Request.Key)
		}
	case "for":
		a.Request.TTL, err = time.ParseDuration(value())
	case "waiting":
		a.Request.Wait, err = time.ParseDuration(value())
	default:
		return 0, fmt.Errorf("unknown word %q", w[0])
	}
	return 2, err
}

// fault parses a fault. Its kind may have several words.
func (p *parser) fault(f Fault, w []string) error {
	text := strings.Join(w, " ")
	longest := 0
	for k := range faultKinds {
		if name := k.String(); len(name) > longest && (text == name || strings.HasPrefix(text, name+" ")) {
			f.Kind, longest = k, len(name)
		}
	}
	if longest == 0 {
		return fmt.Errorf("%q is neither a client nor a fault; valid faults are %s", w[0], strings.Join(faultNames[:], ", "))
	}
	rest := strings.Fields(text[longest:])
	for i := 0; i < len(rest); i++ {
		word := rest[i]
		switch c := p.client(word); {
		case word == "from" || word == "and":
		case word == "by" && i+1 < len(rest):
			i++
			if err := f.parseAmount(rest[i]); err != nil {
				return err
			}
		case c >= 0:
			f.Clients = append(f.Clients, c)
		case len(word) == 1 && word[0] >= 'a' && word[0] < 'a'+core.MaxMembers:
			f.Stores = f.Stores.With(int(word[0] - 'a'))
		default:
			return fmt.Errorf("%q must be a client, a store (a, b, c ...) or \"by\" followed by an amount", word)
		}
	}
	p.s.Config.Plan.Faults = append(p.s.Config.Plan.Faults, f)
	return nil
}

// parseAmount parses an amount: a duration or a percentage.
func (f *Fault) parseAmount(word string) (err error) {
	if percent, ok := strings.CutSuffix(word, "%"); ok {
		f.Rate, err = percentToPPM(percent)
		return err
	}
	f.Amount, err = time.ParseDuration(word)
	return err
}

func percentToPPM(percent string) (int64, error) {
	x, err := strconv.ParseFloat(percent, 64)
	if err != nil || x < -100 || x > 10_000 {
		return 0, fmt.Errorf("%q is not a percentage between -100 and 10000", percent)
	}
	return int64(math.Round(x * 10_000)), nil
}

// settings are the lines of a scenario that configure its simulation.
var settings = map[string]func(s *Scenario, w []string) error{
	"stores":   func(s *Scenario, w []string) error { return parseInt(w, &s.Config.Stores, 1, core.MaxMembers) },
	"clients":  parseClients,
	"ttl":      func(s *Scenario, w []string) error { return parseDuration(w, &s.Config.TTL) },
	"max ttl":  func(s *Scenario, w []string) error { return parseDuration(w, &s.Config.MaxTTL) },
	"order":    parseOrder,
	"call":     func(s *Scenario, w []string) error { return parseDuration(w, &s.Config.CallLimit) },
	"until":    func(s *Scenario, w []string) error { return parseDuration(w, &s.Config.Duration) },
	"late by":  func(s *Scenario, w []string) error { return parseDuration(w, &s.Config.Plan.Noise.LateBy) },
	"late":     func(s *Scenario, w []string) error { return parsePercent(w, &s.Config.Plan.Noise.Late) },
	"doubled":  func(s *Scenario, w []string) error { return parsePercent(w, &s.Config.Plan.Noise.Double) },
	"drift":    parseDrift,
	"watches":  func(s *Scenario, w []string) error { s.Config.Watches = true; return noArgs(w) },
	"queues":   func(s *Scenario, w []string) error { s.Config.Watches, s.Config.Queues = true, true; return noArgs(w) },
	"unsteady": func(s *Scenario, w []string) error { s.Config.UnboundedDrift = true; return noArgs(w) },
	"spares":   func(s *Scenario, w []string) error { s.Config.ReplaceWithUnused = true; return noArgs(w) },
	"mistake":  parseBug,
	"show":     func(s *Scenario, w []string) error { s.Show = append(s.Show, w...); return nil },
	"breaks":   func(s *Scenario, w []string) error { s.Breaks = append(s.Breaks, strings.Join(w, " ")); return nil },
	"seed":     parseSeed,
}

func oneArg(w []string) (string, error) {
	if len(w) != 1 {
		return "", fmt.Errorf("expected one value, got %d", len(w))
	}
	return w[0], nil
}

func noArgs(w []string) error {
	if len(w) > 0 {
		return fmt.Errorf("unexpected value %q", w[0])
	}
	return nil
}

func parseInt(w []string, to *int, minimum, limit int) error {
	word, err := oneArg(w)
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(word)
	if err != nil || n < minimum || n > limit {
		return fmt.Errorf("%q is not a number between %d and %d", word, minimum, limit)
	}
	*to = n
	return nil
}

func parseDuration(w []string, to *time.Duration) error {
	word, err := oneArg(w)
	if err != nil {
		return err
	}
	d, err := time.ParseDuration(word)
	if err != nil || d < 0 {
		return fmt.Errorf("%q is not a duration such as 10s or 250ms", word)
	}
	*to = d
	return nil
}

func parsePercent(w []string, to *uint64) error {
	word, err := oneArg(w)
	if err != nil {
		return err
	}
	m, err := percentToPPM(strings.TrimSuffix(word, "%"))
	if err != nil || m < 0 || m > million {
		return fmt.Errorf("%q is not a percentage such as 5%%", word)
	}
	*to = uint64(m)
	return nil
}

func parseClients(s *Scenario, w []string) error {
	for _, name := range w {
		if strings.ToUpper(name[:1]) != name[:1] || name[0] < 'A' {
			return fmt.Errorf("client %q must start with an uppercase letter; lowercase letters name stores", name)
		}
	}
	s.Clients = append(s.Clients, w...)
	return nil
}

func parseOrder(s *Scenario, w []string) error {
	for o := core.InOrder; o <= core.QuorumAtOnce; o++ {
		if o.String() == strings.Join(w, " ") {
			s.Config.Order = o
			return nil
		}
	}
	return fmt.Errorf("order must be one of: in order, first then rest, all at once, quorum at once")
}

// parseDrift parses "drift 1%": how much the rates of clocks may differ.
func parseDrift(s *Scenario, w []string) error {
	word, err := oneArg(w)
	if err == nil {
		s.Config.DriftPPM, err = percentToPPM(strings.TrimSuffix(word, "%"))
	}
	return err
}

func parseSeed(s *Scenario, w []string) error {
	word, err := oneArg(w)
	if err == nil {
		s.Seed, err = strconv.ParseUint(word, 10, 64)
	}
	return err
}

// bugNames are the protocol's bugs that a scenario can switch on.
var bugNames = []struct {
	name string
	bug  core.Bugs
}{
	{"no write-back", core.BugNoWriteBack},
	{"refused write-back counts", core.BugWriteBackUnowned},
	{"answers not compared", core.BugResponseNotCompared},
	{"one owner", core.BugOneOwner},
	{"unknown is no", core.BugUnknownIsNo},
	{"caller's context", core.BugCallersContext},
	{"validity from the reply", core.BugValidityFromReply},
	{"no drift allowance", core.BugNoDrift},
	{"early read of steps", core.BugEarlyStepRead},
	{"used elsewhere", core.BugUsedElsewhere},
	{"void answers count", core.BugStaleResponseCounts},
	{"late grant kept", core.BugLateGrantKept},
	{"lost lease revives", core.BugReviveLost},
}

// parseBug enables an injected bug.
func parseBug(s *Scenario, w []string) error {
	text := strings.Join(w, " ")
	var names []string
	for _, b := range bugNames {
		if b.name == text {
			s.Config.Bugs |= b.bug
			return nil
		}
		names = append(names, b.name)
	}
	for i, name := range mutantNames {
		if name == text {
			s.Config.Mutant |= 1 << i
			return nil
		}
		names = append(names, name)
	}
	return fmt.Errorf("unknown mistake; valid values are: %s", strings.Join(names, ", "))
}
