package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// fault describes one injected fault.
type fault struct {
	Kind    string   `yaml:"kind"`
	At      duration `yaml:"at"`
	For     duration `yaml:"for"`
	Stores  []string `yaml:"stores"`
	Clients []string `yaml:"clients"` // empty means all clients
	By      string   `yaml:"by"`      // a duration or a percentage, depending on Kind
}

// Kinds returns the names of all kinds of faults in files.
func Kinds() []string {
	var names []string
	for k := range sim.FaultKind(sim.FaultKinds) {
		names = append(names, strings.NewReplacer(" of ", "-", " ", "-").Replace(k.String()))
	}
	return names
}

func (f *File) faults(c *sim.Config) error {
	if f.Swarm && len(f.Faults) > 0 {
		return errors.New("swarm generates random faults and cannot be combined with a list of faults")
	}
	for i := range f.Faults {
		out, err := f.Faults[i].read(f, c)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i+1, err)
		}
		c.Plan.Faults = append(c.Plan.Faults, out)
	}
	return nil
}

func (f *fault) read(file *File, c *sim.Config) (sim.Fault, error) {
	kind := slices.Index(Kinds(), f.Kind)
	out := sim.Fault{Kind: sim.FaultKind(kind), At: time.Duration(f.At), For: time.Duration(f.For)}
	if kind < 0 {
		return out, fmt.Errorf("kind: %q is not one of %s", f.Kind, strings.Join(Kinds(), ", "))
	}
	if out.At > c.Duration {
		return out, fmt.Errorf("at: %v is after the end of the run, %v", out.At, c.Duration)
	}
	for _, name := range f.Stores {
		i, err := file.store(c, name)
		if err != nil {
			return out, fmt.Errorf("stores: %w", err)
		}
		out.Stores = out.Stores.With(i)
	}
	for _, name := range f.Clients {
		i, err := file.client(c, name)
		if err != nil {
			return out, fmt.Errorf("clients: %w", err)
		}
		out.Clients = append(out.Clients, i)
	}
	switch {
	case out.Kind.AffectsClients() && f.Stores != nil:
		return out, fmt.Errorf("stores: %s applies to clients, not stores", f.Kind)
	case out.Kind.AffectsNetwork() && f.Stores == nil:
		out.Stores, out.Writes = core.Full(c.Stores), out.Kind == sim.Clog
	case !out.Kind.AffectsClients() && f.Stores == nil:
		return out, fmt.Errorf("stores: %s requires at least one store", f.Kind)
	}
	return out, f.amount(&out)
}

// amount parses By, which is a duration, a percentage or unused, depending on the kind.
func (f *fault) amount(out *sim.Fault) (err error) {
	switch out.Kind {
	case sim.Slow, sim.RollBack, sim.ClockStep, sim.ClockLeap, sim.Echo:
		if out.Amount, err = time.ParseDuration(f.By); err != nil || (out.Amount < 0 && out.Kind != sim.ClockStep) {
			return fmt.Errorf("by: %s needs a duration such as 500ms, not %q", f.Kind, f.By)
		}
	case sim.ClockRate, sim.Drift, sim.Lossy:
		if out.Rate, err = parsePercent(f.By); err != nil || (out.Rate < 0 && out.Kind == sim.Lossy) {
			return fmt.Errorf("by: %s needs a percentage such as 10%%, not %q", f.Kind, f.By)
		}
	default:
		if f.By != "" {
			return fmt.Errorf("by: %s takes no value", f.Kind)
		}
	}
	return nil
}
