package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// FaultKind is a kind of fault.
type FaultKind uint8

// The kinds of faults.
const (
	Partition        FaultKind = iota // Clients and Stores cannot reach each other
	PartitionRequest                  // requests from Clients to Stores are lost, responses arrive
	PartitionReply                    // requests arrive, responses from Stores to Clients are lost
	Clog                              // messages between Clients and Stores are held until the fault ends
	Slow                              // responses of Stores are delayed by Amount
	Hang                              // Stores freeze, and process queued requests when the fault ends
	Full                              // Stores fail every request with an error
	Deny                              // Stores reject every vote and extension
	Crash                             // Stores restart and know that their data is intact
	Restart                           // Stores restart with intact data, but cannot verify that
	Forget                            // Stores stop, and restart without data
	Flush                             // Stores lose all data without a restart
	RollBack                          // Stores restart with their data from Amount earlier
	ClockStep                         // Stores' clocks jump by Amount
	ClockRate                         // the clocks of Stores run fast by Rate ppm
	ClockFreeze                       // the clocks of Stores stop
	Pause                             // Clients are paused while their clocks keep running
	Kill                              // Clients are killed, and restart when the fault ends
	Drift                             // the clocks of Clients run fast by Rate ppm
	Doze                              // Clients' machines sleep, and their clocks stop: violates an assumption
	Lossy                             // messages between Clients and Stores are dropped or duplicated, each at Rate ppm
	Echo                              // requests from Clients to Stores are delivered again, later by Amount
	Drop                              // the votes of key 0 are deleted on Stores; violates an assumption
	Evict                             // all state of key 0, including its counter, is deleted on Stores; violates an assumption
	ClockLeap                         // Stores' clocks jump by Amount and back between two calls: violates an assumption if over ten minutes
	Twins                             // the addresses of Stores all lead to the first one's server
	Split                             // each of Stores becomes two servers, and Clients reach the second: violates an assumption
	Isolate                           // Clients and Stores reach only each other, as in a zone that is cut off
	faultKinds
)

var faultNames = [faultKinds]string{
	"partition", "partition of requests", "partition of answers", "clog", "slow", "hang", "full", "deny",
	"crash", "restart", "forget", "flush", "roll back", "clock step", "clock rate", "clock freeze",
	"pause", "kill", "drift", "doze", "lossy", "echo", "drop", "evict", "clock leap", "twins", "split", "isolate",
}

// FaultKinds is the number of kinds.
const FaultKinds = int(faultKinds)

func (k FaultKind) String() string { return faultNames[k] }

// AffectsClients reports whether a fault affects clients rather than stores.
func (k FaultKind) AffectsClients() bool { return k == Pause || k == Kill || k == Drift || k == Doze }

// affectsLinks reports whether a fault affects the messages between particular clients and stores.
// Isolate does not count, because it affects the messages of all others.
func (k FaultKind) affectsLinks() bool {
	switch k {
	case Partition, PartitionRequest, PartitionReply, Clog, Lossy, Echo:
		return true
	}
	return false
}

// AffectsNetwork reports whether a fault affects the messages between clients and stores.
func (k FaultKind) AffectsNetwork() bool { return k.affectsLinks() || k == Isolate }

// mayLoseData reports whether a store must assume afterward that it has lost data.
func (k FaultKind) mayLoseData() bool {
	return k == Restart || k == Forget || k == Flush || k == RollBack
}

// Fault is an injected failure. The comment on each kind names the fields that it uses.
type Fault struct {
	Kind    FaultKind
	At      time.Duration // true time since the start of the run
	For     time.Duration // duration; ClockStep, ClockLeap, Drop and Evict have none
	Stores  core.Mask
	Clients []int // nil is all
	Amount  time.Duration
	Rate    int64 // in ppm; positive is fast
	Writes  bool  // for Clog: the writes of Clients to the resource are held too
}

// String describes the fault in one line. Stores are letters, clients are numbers.
func (f Fault) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v at %v", f.Kind, f.At)
	if f.For > 0 {
		fmt.Fprintf(&b, " for %v", f.For)
	}
	if !f.Kind.AffectsClients() {
		b.WriteString(", stores ")
		b.WriteString(letters(f.Stores))
	}
	if f.Writes {
		b.WriteString(" and the resource")
	}
	if f.Clients != nil {
		fmt.Fprintf(&b, ", clients %v", f.Clients)
	}
	if f.Amount != 0 {
		fmt.Fprintf(&b, ", by %v", f.Amount)
	}
	if f.Rate != 0 {
		fmt.Fprintf(&b, ", %d ppm", f.Rate)
	}
	return b.String()
}

// StoreName returns the name of store i: a, b, c and so on.
func StoreName(i int) string { return string(rune('a' + i)) }

func letters(s core.Mask) string {
	var b strings.Builder
	for i := range core.MaxMembers {
		if s.Has(i) {
			b.WriteString(StoreName(i))
		}
	}
	return b.String()
}

// Noise is the quality of the network during the first phase. With the zero value,
// messages arrive immediately.
type Noise struct {
	Base   time.Duration // delay of every message, one way
	Spread time.Duration // at most this much is added, mostly far less
	Loss   uint64        // messages lost, in ppm
	Double uint64        // requests delivered twice, in ppm
	Late   uint64        // messages delayed by up to LateBy, in ppm
	LateBy time.Duration
	Pauses uint64 // short pauses of a client between two actions, in ppm; those that happen become faults of the run's plan
}

// faultFree returns the network noise for the second phase.
func (n Noise) faultFree() Noise { return Noise{Base: n.Base, Spread: min(n.Spread, n.Base)} }

// Plan describes all faults of a run.
type Plan struct {
	Noise  Noise
	Faults []Fault
}

// String lists the plan, one line for each fault.
func (p Plan) String() string {
	var b strings.Builder
	n := p.Noise
	fmt.Fprintf(&b, "network: %v to %v one way", n.Base, n.Base+n.Spread)
	for _, part := range []struct {
		rate uint64
		what string
	}{{n.Loss, "lost"}, {n.Double, "duplicated"}, {n.Late, "delayed by up to " + n.LateBy.String()}, {n.Pauses, "short pauses"}} {
		if part.rate > 0 {
			fmt.Fprintf(&b, ", %.1f%% %s", float64(part.rate)/1e4, part.what)
		}
	}
	b.WriteByte('\n')
	for _, f := range p.Faults {
		b.WriteString(f.String())
		b.WriteByte('\n')
	}
	return b.String()
}

// beginFault starts a fault of the plan.
func (sim *Simulation) beginFault(i int) {
	f := &sim.plan.Faults[i]
	if sim.healed {
		return
	}
	sim.emit(Event{What: FaultOn, Client: -1, Store: -1, Fault: i})
	sim.applyFault(f, +1)
	sim.push(event{at: min(sim.now+f.For, sim.cfg.Duration), kind: faultEnds, index: int32(i)})
}

// endFault ends a fault of the plan.
func (sim *Simulation) endFault(i int) {
	f := &sim.plan.Faults[i]
	sim.emit(Event{What: FaultOff, Client: -1, Store: -1, Fault: i})
	sim.applyFault(f, -1)
}

// applyFault switches a fault on (by is 1) or off (-1). Faults may overlap, so their
// effects are counted.
func (sim *Simulation) applyFault(f *Fault, by int) {
	switch f.Kind {
	case Partition, PartitionRequest, PartitionReply, Clog, Lossy, Echo:
		sim.affected(f, func(c int) {
			if f.Writes && by > 0 {
				client := sim.clients[c]
				client.writesHeldUntil = max(client.writesHeldUntil, min(sim.now+f.For, sim.cfg.Duration))
			}
			for s := range sim.nodes {
				if f.Stores.Has(s) {
					sim.applyToPath(f, by, sim.pair(c, s))
				}
			}
		})
	case Isolate:
		inside := make([]bool, len(sim.clients))
		sim.affected(f, func(c int) { inside[c] = true })
		for c := range inside {
			for s := range sim.nodes {
				if inside[c] != f.Stores.Has(s) {
					sim.applyToPath(&Fault{Kind: Partition}, by, sim.pair(c, s))
				}
			}
		}
	case Pause, Kill, Drift, Doze:
		sim.affected(f, func(c int) { sim.clients[c].applyFault(f, by) })
	default:
		for s := range sim.nodes {
			if f.Stores.Has(s) {
				sim.applyToNode(f, by, s)
			}
		}
	}
}

func (sim *Simulation) applyToPath(f *Fault, by, pair int) {
	switch f.Kind {
	case Partition:
		sim.blocked[requestPath][pair] += uint8(by)
		sim.blocked[responsePath][pair] += uint8(by)
	case PartitionRequest:
		sim.blocked[requestPath][pair] += uint8(by)
	case PartitionReply:
		sim.blocked[responsePath][pair] += uint8(by)
	case Clog:
		if by > 0 {
			sim.clogged[pair] = max(sim.clogged[pair], min(sim.now+f.For, sim.cfg.Duration))
		}
	case Echo:
		sim.echo[pair] += time.Duration(by) * f.Amount
	case Lossy:
		sim.lossy[pair] = uint64(int64(sim.lossy[pair]) + int64(by)*f.Rate)
	}
}

func (sim *Simulation) applyToNode(f *Fault, by, s int) {
	n := &sim.nodes[s]
	switch f.Kind {
	case Slow:
		n.slow += time.Duration(by) * f.Amount
	case Hang:
		if by > 0 {
			n.hungUntil = max(n.hungUntil, min(sim.now+f.For, sim.cfg.Duration))
		}
	case Full:
		n.full += by
	case Deny:
		n.deny += by
	case Crash, Restart, Forget, RollBack:
		n.down = by > 0
		if n.down {
			n.dropWatches(sim)
		} else {
			sim.restart(f, s)
		}
	case Flush:
		if by > 0 {
			n.lostDataAt = sim.now
			before := n.store.Record.Standing
			n.store.Forget(n.store.Record.Run)
			sim.cfg.Mutant.hideDataLoss(sim, f, n, before)
		}
	case ClockStep:
		if by > 0 {
			n.clock.adjust(sim.now, f.Amount, n.clock.rate)
		}
	case ClockRate:
		n.rate += int64(by) * f.Rate
		n.updateClock(sim.now)
	case ClockFreeze:
		n.freezes += by
		n.updateClock(sim.now)
	case Drop, Evict, ClockLeap:
		if by > 0 {
			n.loseData(sim, f)
		}
	case Twins:
		sim.redirect(f, by, s)
	case Split:
		sim.split(f, by, s)
	}
}

// loseData deletes data that a store should keep.
func (n *node) loseData(sim *Simulation, f *Fault) {
	n.lostDataAt = sim.now
	switch f.Kind {
	case Drop:
		n.store.Drop(sim.keys[0].key)
	case Evict:
		n.store.Evict(sim.keys[0].key)
	case ClockLeap: // the server deletes what has expired at that time
		n.store.Expire(n.time(sim.now).Add(f.Amount))
	}
}

// updateClock applies the current faults to the clock.
func (n *node) updateClock(at time.Duration) {
	if n.freezes > 0 {
		n.clock.adjust(at, 0, 0)
	} else {
		n.clock.adjust(at, 0, uint64(max(n.rate, 0)))
	}
}

// applyFault switches a fault of a client on or off.
func (c *Client) applyFault(f *Fault, by int) {
	sim := c.sim
	switch f.Kind {
	case Pause:
		if by > 0 {
			c.pausedUntil = max(c.pausedUntil, min(sim.now+f.For, sim.cfg.Duration))
		}
	case Kill:
		if by > 0 {
			c.kill()
		} else if c.down {
			c.down = false
			c.start()
		}
	case Drift:
		c.rate += int64(by) * f.Rate
		c.updateClock()
	case Doze:
		if by > 0 {
			c.pausedUntil = max(c.pausedUntil, min(sim.now+f.For, sim.cfg.Duration))
		}
		c.sleeps += by
		c.updateClock()
	}
}

// healFaults starts the second phase. All faults end at this moment.
func (sim *Simulation) healFaults() {
	sim.healed = true
	sim.noise = sim.plan.Noise.faultFree()
	sim.emit(Event{What: Calms, Client: -1, Store: -1})
	if sim.cfg.Open {
		sim.deadline = sim.now
		return
	}
	sim.deadline = sim.now + sim.recoveryTimeout()
	for _, c := range sim.clients {
		c.beginRecovery()
	}
}

// recoveryTimeout returns the time allowed for recovery. Abandoned votes and quarantines expire
// within MaxTTL, delayed messages arrive, and then each waiter gets the lock in turn.
func (sim *Simulation) recoveryTimeout() time.Duration {
	turns := time.Duration(min(sim.cfg.Clients, maxProbes)*2) * (4 * time.Second)
	return 4*sim.cfg.MaxTTL + sim.plan.Noise.LateBy + sim.cfg.ReleaseLimit + 10*time.Second + turns
}

// maxProbes is how many clients acquire locks in the second phase.
const maxProbes = 16

// recovered reports whether the simulation has recovered.
func (sim *Simulation) recovered() bool {
	if sim.probes > 0 || sim.backgroundTasks > 0 {
		return false
	}
	if sim.cfg.BackgroundBusy != nil && sim.cfg.BackgroundBusy() {
		return false
	}
	for _, c := range sim.clients {
		if len(c.leases) > 0 || !c.closed {
			return false
		}
	}
	return true
}
