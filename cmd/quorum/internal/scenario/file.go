package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// File is a scenario. Omitted fields use the defaults of package quorum where applicable.
type File struct {
	Title  string  `yaml:"title"`
	Text   string  `yaml:"text"`   // what happens and why; empty lines separate paragraphs
	Link   string  `yaml:"link"`   // a reference for Text
	Breaks string  `yaml:"breaks"` // the checker that this scenario is expected to fail
	Seed   *uint64 `yaml:"seed"`   // seeds unspecified choices; without it, a script has constant latency

	Stores    names    `yaml:"stores"`
	Strategy  string   `yaml:"strategy"`
	Order     string   `yaml:"order"`
	TTL       duration `yaml:"ttl"`
	MaxTTL    duration `yaml:"max-ttl"`
	Drift     string   `yaml:"drift"`
	CallLimit duration `yaml:"call-limit"`
	Renew     duration `yaml:"renew-every"`
	Clients   names    `yaml:"clients"`
	Keys      names    `yaml:"keys"`
	Duration  duration `yaml:"duration"`

	Network  network   `yaml:"network"`
	Faults   []fault   `yaml:"faults"`
	Swarm    bool      `yaml:"swarm"`
	Script   string    `yaml:"script"`
	Workload *workload `yaml:"workload"`
	Mistake  oneOrMore `yaml:"mistake"` // protocol bugs to inject into clients or stores

	config sim.Config
	steps  []step
}

type network struct {
	Latency duration `yaml:"latency"`
	Jitter  duration `yaml:"jitter"`
	Loss    percent  `yaml:"loss"`
	Doubled percent  `yaml:"doubled"`
	Late    percent  `yaml:"late"`
	LateBy  duration `yaml:"late-by"`
}

type workload struct {
	Think  duration `yaml:"think"`
	Hold   duration `yaml:"hold"`
	Wait   duration `yaml:"wait"`
	Write  duration `yaml:"write"`
	Shared percent  `yaml:"shared"`
	Try    percent  `yaml:"try"`
	Leak   percent  `yaml:"leak"`
	Cancel percent  `yaml:"cancel"`
	Extend percent  `yaml:"extend"`
}

// oneOrMore is a YAML value that is either a string or a list of strings.
type oneOrMore []string

func (n *oneOrMore) UnmarshalYAML(value *yaml.Node) error {
	if value.Kind == yaml.ScalarNode {
		*n = oneOrMore{value.Value}
		return nil
	}
	return value.Decode((*[]string)(n))
}

// duration is a YAML value such as 1.5s or 200ms.
type duration time.Duration

func (d *duration) UnmarshalText(text []byte) error {
	v, err := ParseTime(string(text))
	if err != nil {
		return fmt.Errorf("%q is not a duration such as 1.5s or 200ms", text)
	}
	*d = duration(v)
	return nil
}

// percent is a YAML value such as 2.5%, stored in parts per million.
type percent uint64

func (p *percent) UnmarshalText(text []byte) error {
	ppm, err := ParseShare(string(text))
	*p = percent(ppm)
	return err
}

// Parse parses a scenario. Its errors name the invalid field or line.
func Parse(text []byte) (*File, error) { return parse(text, false) }

// ParseRedlock is like [Parse], but the scenario uses plain Redlock.
func ParseRedlock(text []byte) (*File, error) { return parse(text, true) }

func parse(text []byte, redlock bool) (*File, error) {
	f, err := decodeFile(text)
	if err != nil {
		return nil, err
	}
	if redlock {
		f.Order, f.Mistake = "all-at-once", []string{"redlock"}
	}
	if err := f.build(); err != nil {
		return nil, err
	}
	return f, nil
}

// build derives the simulator's configuration.
func (f *File) build() error {
	c := sim.Config{TTL: time.Duration(f.TTL), MaxTTL: time.Duration(f.MaxTTL), CallLimit: time.Duration(f.CallLimit), RenewEvery: time.Duration(f.Renew), Duration: time.Duration(f.Duration), Swarm: f.Swarm}
	if err := f.counts(&c); err != nil {
		return err
	}
	c.TTL = cmp.Or(c.TTL, core.DefaultTTL)
	c.MaxTTL = cmp.Or(c.MaxTTL, max(core.DefaultMaxTTL, c.TTL))
	c.Duration = cmp.Or(c.Duration, time.Minute)
	c.Plan.Noise = f.Network.noise()
	for _, part := range []struct {
		field string
		read  func(*sim.Config) error
	}{
		{"strategy", f.strategy}, {"order", f.order}, {"drift", f.drift}, {"mistake", f.bugs}, {"faults", f.faults},
		{"script", f.script}, {"workload", f.workload}, {"breaks", f.breaks},
	} {
		if err := part.read(&c); err != nil {
			return fmt.Errorf("%s: %w", part.field, err)
		}
	}
	if err := c.Check(); err != nil {
		return err
	}
	f.config = c
	return nil
}

func (n *network) noise() sim.Noise {
	base := cmp.Or(time.Duration(n.Latency), time.Millisecond)
	return sim.Noise{
		Base: base, Spread: time.Duration(n.Jitter), Loss: uint64(n.Loss), Double: uint64(n.Doubled),
		Late: uint64(n.Late), LateBy: time.Duration(n.LateBy),
	}
}

func (f *File) strategy(c *sim.Config) (err error) {
	c.Rule, err = ParseStrategy(cmp.Or(f.Strategy, "majority"), c.Stores)
	return err
}

func (f *File) order(c *sim.Config) (err error) {
	c.Order, err = ParseOrder(cmp.Or(f.Order, OrderName(core.DefaultOrder)))
	return err
}

func (f *File) drift(c *sim.Config) (err error) {
	text := f.Drift
	if rate, err := strconv.ParseFloat(text, 64); err == nil && rate < 1 { // as drift_rate in a configuration file
		text = fmt.Sprintf("%.4f%%", 100*rate)
	}
	if text != "" {
		c.DriftPPM, err = ParseDrift(text)
	}
	return err
}

func (f *File) workload(c *sim.Config) error {
	w := cmp.Or(f.Workload, &workload{})
	if f.Workload != nil && f.Script != "" {
		return errors.New("use either a script or a workload")
	}
	c.Work = sim.Work{
		Think: time.Duration(w.Think), Hold: time.Duration(w.Hold), Wait: time.Duration(w.Wait), Write: time.Duration(w.Write),
		Shared: uint64(w.Shared), Try: uint64(w.Try), Leak: uint64(w.Leak), Cancel: uint64(w.Cancel), Extend: uint64(w.Extend),
		CheckEarly: true,
	}
	return nil
}

func (f *File) breaks(*sim.Config) error {
	for c := range sim.Progress + 1 {
		if f.Breaks == c.String() || f.Breaks == "" {
			return nil
		}
	}
	return fmt.Errorf("unknown checker %q", f.Breaks)
}
