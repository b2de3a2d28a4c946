package sim

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// onePercent is in parts per million, the unit of all probabilities and clock rates.
const onePercent = million / 100

// maxIntensity is the intensity of the runs with the most faults. Those with intensity 0 have none.
const maxIntensity = 3

// Random generates a configuration: the numbers of stores and clients, TTLs, workload and kinds of
// faults. It keeps the nonzero fields of base, and Order if KeepOrder is set.
//
// Adding, removing or reordering a draw in this file changes the run that a seed produces.
func Random(base Config, c Choices) Config {
	pick := func(n int) int { return int(c.Choose(OfConfig, uint64(n))) }
	probability := func(limit int) uint64 { // zero in half of all simulations
		if pick(2) == 0 {
			return 0
		}
		return uint64(pick(limit))
	}
	if base.Stores == 0 && base.Rule == nil {
		base.Stores = [...]int{3, 5, 3, 5, 4, 7, 1, 2}[pick(8)]
	}
	if base.Clients == 0 {
		base.Clients = 2 + pick(5)
	}
	if base.Keys == 0 {
		base.Keys = 1 + pick(2)
	}
	if base.TTL == 0 {
		base.TTL = [...]time.Duration{2 * time.Second, time.Second, 5 * time.Second, 10 * time.Second}[pick(4)]
		base.MaxTTL = base.TTL * time.Duration(1+pick(4))
	}
	order := core.Order(pick(4)) // always drawn, so that KeepOrder does not shift the later draws
	if !base.KeepOrder {
		base.Order = order
	}
	if base.Duration == 0 {
		base.Duration = 4*base.TTL + time.Duration(pick(8))*time.Second
	}
	if base.Work == (Work{}) {
		base.Work = Work{
			Think:              time.Duration(1+pick(1000)) * time.Millisecond,
			Hold:               base.TTL * time.Duration(1+pick(12)) / 4,
			Shared:             probability(70 * onePercent),
			Try:                probability(40 * onePercent),
			Leak:               probability(15 * onePercent),
			Cancel:             probability(30 * onePercent),
			Extend:             probability(30 * onePercent),
			Close:              probability(8 * onePercent),
			MixedTTLs:          pick(3) == 2,
			AnyWay:             probability(50 * onePercent),
			ReleaseImmediately: probability(50 * onePercent),
			IgnoreLoss:         probability(50 * onePercent),
			Promote:            probability(60 * onePercent),
			Demote:             probability(40 * onePercent),
		}
	}
	if base.KeepOrder {
		base.Work.AnyWay = 0
	}
	if base.Skew == 0 {
		base.Skew = time.Duration(pick(500)) * time.Millisecond
	}
	if !base.UnboundedDrift {
		base.UnboundedDrift = pick(6) == 5
	}
	base.Swarm = true
	base.Rates = true
	return base
}

// generatePlan generates the faults of a run. It first chooses the number of fault kinds, so that
// some runs have a single kind and others nearly all.
func generatePlan(cfg *Config, c Choices) Plan {
	d := planGenerator{cfg: cfg, c: c}
	p := Plan{Noise: d.noise()}
	if cfg.Plan.Noise != (Noise{}) {
		p.Noise = cfg.Plan.Noise
	}
	kinds, intensity := d.kinds()
	if len(kinds) == 0 {
		return p
	}
	// Fencing tokens must increase if the clocks are synchronized or a quorum keeps its data.
	smallSkew := 2*cfg.Skew <= cfg.MaxTTL/2
	clocksSynchronized := smallSkew && !slices.ContainsFunc(kinds, FaultKind.disturbsStoreClock)
	maxFaults := 1 + intensity*int(cfg.Duration/(4*time.Second)+1)
	for range 1 + d.pick(maxFaults) {
		f := d.fault(kinds[d.pick(len(kinds))])
		if !f.Kind.mayLoseData() || clocksSynchronized || d.quorumKeepsData(p.Faults, f) {
			p.Faults = append(p.Faults, f)
		}
	}
	return p
}

// planGenerator draws the parts of a Plan.
type planGenerator struct {
	cfg *Config
	c   Choices
}

// pick draws a number from 0 to n-1.
func (d *planGenerator) pick(n int) int { return int(d.c.Choose(OfPlan, uint64(n))) }

// duration draws whole milliseconds from 0 to limit.
func (d *planGenerator) duration(limit time.Duration) time.Duration {
	return time.Duration(d.pick(int(limit/time.Millisecond)+1)) * time.Millisecond
}

func (d *planGenerator) noise() Noise {
	n := Noise{Base: time.Duration(1+d.pick(2000)) * time.Microsecond, Spread: d.duration(100 * time.Millisecond)}
	if d.pick(2) == 1 {
		n.Loss = uint64(d.pick(10 * onePercent))
	}
	if d.pick(3) == 1 {
		n.Double = uint64(d.pick(10 * onePercent))
	}
	if d.pick(2) == 1 {
		n.Late = uint64(d.pick(10 * onePercent))
		n.LateBy = d.duration(2 * d.cfg.MaxTTL)
	}
	if d.pick(3) == 1 {
		n.Pauses = uint64(d.pick(3 * onePercent))
	}
	return n
}

// kinds draws the intensity of a run and its kinds of faults. Each level of intensity adds a quarter
// to the probability that a kind is included.
func (d *planGenerator) kinds() (kinds []FaultKind, intensity int) {
	intensity = d.pick(maxIntensity + 1)
	for k := range faultKinds {
		if !d.allowed(k) {
			continue
		}
		threshold := d.pick(maxIntensity + 1)
		if intensity > threshold {
			kinds = append(kinds, k)
		}
	}
	if len(d.cfg.OnlyFaults) > 0 {
		return d.cfg.OnlyFaults, maxIntensity
	}
	return kinds, intensity
}

// allowed reports whether a kind of fault respects the protocol's assumptions.
func (d *planGenerator) allowed(k FaultKind) bool {
	switch k {
	case Drop, Evict, ClockLeap, Split, Isolate: // Isolate is covered by partitions
		return false
	case Doze, ClockRate, Drift:
		return d.cfg.UnboundedDrift
	case Twins:
		// Moving an address to another member's server hides the votes on the original server,
		// which violates assumption A8. Counting each server once compensates for that only if
		// all stores are interchangeable.
		return d.cfg.Zones == 0 && d.cfg.Rule.Counts()
	}
	return true
}

func (d *planGenerator) fault(k FaultKind) Fault {
	cfg := d.cfg
	f := Fault{Kind: k, At: d.duration(cfg.Duration), For: d.duration(2 * cfg.TTL)}
	if !k.AffectsClients() {
		f.Stores = core.Mask(0).With(d.pick(cfg.Stores))
		for i := range cfg.Stores {
			if d.pick(3) == 2 {
				f.Stores = f.Stores.With(i)
			}
		}
	}
	if k.AffectsClients() || k.affectsLinks() {
		singleClient := d.pick(2) == 1 // otherwise the links of all clients are affected
		if singleClient || k.AffectsClients() {
			f.Clients = []int{d.pick(cfg.Clients)}
		}
	}
	switch k {
	case Slow:
		f.Amount = d.duration(2 * time.Second)
	case Echo:
		f.Amount = d.duration(cfg.MaxTTL)
	case RollBack:
		f.Amount = d.duration(time.Second)
	case ClockStep:
		// A clock that jumps ahead expires votes too early, which violates an assumption.
		f.Amount = -d.duration(30 * time.Minute)
		if cfg.UnboundedDrift {
			f.Amount = d.duration(60*time.Minute) - 30*time.Minute
		}
		f.For = 0
	case ClockRate, Drift:
		f.Rate = int64(d.pick(40*onePercent)) - 20*onePercent
	case Lossy:
		f.Rate = int64(d.pick(40 * onePercent))
	}
	if k == Crash || k.mayLoseData() {
		f.For = d.duration(cfg.TTL) // half the limit of other faults
	}
	if k == Twins {
		f.Stores = f.Stores.With(d.pick(cfg.Stores))
	}
	return f
}

// disturbsStoreClock reports whether the fault takes a store's clock out of synchronization.
func (k FaultKind) disturbsStoreClock() bool {
	return k == ClockStep || k == ClockRate || k == ClockFreeze
}

// quorumKeepsData reports whether a quorum of stores still has its data if f is added to the
// faults in before.
func (d *planGenerator) quorumKeepsData(before []Fault, f Fault) bool {
	const recoveryRetryInterval = 3 * time.Second // a recovery tries again at least this often
	span := f.For + 2*d.cfg.MaxTTL + recoveryRetryInterval
	mayLoseData := f.Stores
	for _, o := range before {
		overlaps := o.At < f.At+span && f.At < o.At+span
		if o.Kind.mayLoseData() && overlaps {
			mayLoseData |= o.Stores
		}
	}
	return d.cfg.canRecover(mayLoseData)
}
