package sim

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// perturbedChoices returns fault-free choices, except at a few positions that rapid generates. Client
// behavior comes from a seed, so that there is always activity to disrupt.
type perturbedChoices struct {
	work  Choices
	count uint64
	bumps map[uint64]uint64
}

func (d *perturbedChoices) Choose(topic Topic, n uint64) uint64 {
	if topic == OfWork || topic == OfClock {
		return d.work.Choose(topic, n)
	}
	d.count++
	return min(d.bumps[d.count], n-1)
}

func drawChoices(t *rapid.T) Choices {
	d := &perturbedChoices{work: Seeded(rapid.Uint64Range(0, 1000).Draw(t, "work"))}
	d.bumps = rapid.MapOfN(rapid.Uint64Range(1, 3000), rapid.Uint64Range(1, million), 0, 6).Draw(t, "bumps")
	return d
}

// drawFault generates one fault. rapid simplifies failures towards the first kind of fault,
// the start of the run, no duration and one store.
func drawFault(t *rapid.T, cfg *Config, kinds []FaultKind) Fault {
	ms := func(name string, limit int) time.Duration {
		return time.Duration(rapid.IntRange(0, limit).Draw(t, name)) * time.Millisecond
	}
	f := Fault{Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), At: ms("at", 6000), For: ms("for", 3000)}
	if !f.Kind.AffectsClients() {
		f.Stores = core.Mask(rapid.IntRange(1, 1<<cfg.Stores-1).Draw(t, "stores"))
	}
	if f.Kind.AffectsClients() || f.Kind <= Clog || f.Kind == Lossy || f.Kind == Echo {
		f.Clients = []int{rapid.IntRange(0, cfg.Clients-1).Draw(t, "client")}
	}
	switch f.Kind {
	case Slow, Echo:
		f.Amount = ms("by", 1500)
	case RollBack:
		f.Amount = ms("back", 1000)
	case ClockStep:
		f.Amount = -ms("back", 1_200_000)
		if cfg.UnboundedDrift {
			f.Amount += 10 * time.Minute
		}
	case Lossy:
		f.Rate = int64(rapid.IntRange(0, 500_000).Draw(t, "rate"))
	}
	return f
}

// noViolations returns the property that a few faults never cause a violation.
func noViolations(cfg Config, kinds []FaultKind) func(*rapid.T) {
	return func(t *rapid.T) {
		cfg := cfg.withDefaults()
		cfg.Duration = 8 * time.Second
		cfg.Order = core.Order(rapid.IntRange(0, 2).Draw(t, "order"))
		d := planGenerator{cfg: &cfg}
		one := rapid.Custom(func(t *rapid.T) Fault { return drawFault(t, &cfg, kinds) })
		for _, f := range rapid.SliceOfN(one, 0, 4).Draw(t, "faults") {
			if f.Kind < Restart || f.Kind > RollBack || d.quorumKeepsData(cfg.Plan.Faults, f) {
				cfg.Plan.Faults = append(cfg.Plan.Faults, f)
			}
		}
		if r := Run(cfg, drawChoices(t)); len(r.Violations) > 0 {
			t.Fatalf("%v\n%v", r.Violations[0], r.Plan)
		}
	}
}

func baseConfig() Config {
	return Config{
		Stores: 3, Clients: 3, Keys: 1, TTL: time.Second, MaxTTL: 2 * time.Second,
		Work: Work{Think: 100 * time.Millisecond, Hold: 1500 * time.Millisecond, Shared: 200_000, ReleaseImmediately: 300_000},
		Plan: Plan{Noise: Noise{Base: time.Millisecond, Spread: 100 * time.Millisecond}},
	}
}

var properties = map[string]func(*rapid.T){
	"network": noViolations(baseConfig(), []FaultKind{Partition, PartitionRequest, PartitionReply, Clog, Lossy, Echo, Slow, Hang}),
	"stores":  noViolations(baseConfig(), []FaultKind{Crash, Restart, Forget, Flush, RollBack, Full, Deny, Hang}),
	"clients": noViolations(baseConfig(), []FaultKind{Pause, Kill, Clog, Echo, Slow, PartitionReply}),
	"clocks": noViolations(func() Config { c := baseConfig(); c.UnboundedDrift = true; return c }(),
		[]FaultKind{ClockStep, ClockFreeze, Pause, Clog, Forget, Restart, RollBack}),
}

func TestPropertyNetwork(t *testing.T) { rapid.Check(t, properties["network"]) }
func TestPropertyStores(t *testing.T)  { rapid.Check(t, properties["stores"]) }
func TestPropertyClients(t *testing.T) { rapid.Check(t, properties["clients"]) }
func TestPropertyClocks(t *testing.T)  { rapid.Check(t, properties["clocks"]) }

func FuzzNetwork(f *testing.F) { f.Fuzz(rapid.MakeFuzz(properties["network"])) }
func FuzzStores(f *testing.F)  { f.Fuzz(rapid.MakeFuzz(properties["stores"])) }
func FuzzClients(f *testing.F) { f.Fuzz(rapid.MakeFuzz(properties["clients"])) }
func FuzzClocks(f *testing.F)  { f.Fuzz(rapid.MakeFuzz(properties["clocks"])) }
