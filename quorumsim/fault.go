package quorumsim

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// FaultKind is the name of a kind of fault.
type FaultKind string

// These faults affect the network between Clients and Stores.
const (
	Partition      FaultKind = "partition"             // all messages are lost
	PartitionAsk   FaultKind = "partition of requests" // requests are lost
	PartitionReply FaultKind = "partition of answers"  // requests are executed, their responses are lost
	Isolate        FaultKind = "isolate"               // Clients and Stores can reach only each other
	Clog           FaultKind = "clog"                  // messages are held until the fault ends
	Lossy          FaultKind = "lossy"                 // messages are dropped and requests duplicated, each at a rate of PPM
	Echo           FaultKind = "echo"                  // requests are delivered a second time, By later
)

// These faults affect Stores.
const (
	Slow        FaultKind = "slow"         // responses are delayed by By
	Hang        FaultKind = "hang"         // the stores freeze, and process queued requests when the fault ends
	Full        FaultKind = "full"         // every request fails with an error
	Deny        FaultKind = "deny"         // the stores reject every vote and extension
	Crash       FaultKind = "crash"        // the stores restart and know that their data is intact
	Restart     FaultKind = "restart"      // the stores restart with intact data, but cannot verify that
	Forget      FaultKind = "forget"       // the stores restart empty
	Flush       FaultKind = "flush"        // all data is lost at From, without a restart
	RollBack    FaultKind = "roll back"    // the stores restart with their data from By earlier
	ClockStep   FaultKind = "clock step"   // the clock jumps by By at From
	ClockRate   FaultKind = "clock rate"   // the clock runs fast by PPM
	ClockFreeze FaultKind = "clock freeze" // the clock stops
	Drop        FaultKind = "drop"         // the votes of the first key are deleted at From
	Evict       FaultKind = "evict"        // all state of the first key, including its counter, is deleted at From
	ClockLeap   FaultKind = "clock leap"   // the clock jumps by By and back at From, between two calls
	Twins       FaultKind = "twins"        // the stores' addresses all lead to the first one's server
	Split       FaultKind = "split"        // each store becomes two servers with the same name, and Clients reach the second
)

// These faults affect Clients.
const (
	Pause FaultKind = "pause" // the process is paused while its clock keeps running
	Kill  FaultKind = "kill"  // the process is killed, and restarts when the fault ends
	Drift FaultKind = "drift" // the clock runs fast by PPM
	Doze  FaultKind = "doze"  // the machine sleeps, and its clock stops
)

// Fault is an injected failure. The following can violate the lock's assumptions if they are
// severe enough (see docs/design/guarantees.md): ClockRate, Drift, Doze, Drop, Evict, ClockLeap, Split, a
// forward ClockStep, and Forget, Flush or RollBack on so many stores that the rest do not form a
// quorum.
type Fault struct {
	Kind    FaultKind
	From    time.Duration // since the start of the run
	To      time.Duration // 0 is the end of the run
	Stores  []int         // zero-based; nil means all; not for client faults
	Clients []int         // zero-based; nil means all; not for store faults
	By      time.Duration // for Slow, Echo, RollBack, ClockLeap, and ClockStep, where it may be negative
	PPM     int64         // for Lossy, ClockRate and Drift, in ppm; negative is slow
}

// simFault translates the fault for package sim.
func (f Fault) simFault(stores int, duration time.Duration) (sim.Fault, error) {
	kind, err := f.Kind.simKind()
	if err != nil {
		return sim.Fault{}, err
	}
	to := cmp.Or(f.To, duration)
	switch {
	case f.From < 0 || f.From > duration:
		return sim.Fault{}, fmt.Errorf("%s at %v: must start between 0s and the end of the run, %v", f.Kind, f.From, duration)
	case to < f.From:
		return sim.Fault{}, fmt.Errorf("%s from %v to %v ends before it begins", f.Kind, f.From, to)
	case f.Stores != nil && kind.AffectsClients():
		return sim.Fault{}, fmt.Errorf("%s at %v applies to clients, not stores", f.Kind, f.From)
	case f.Clients != nil && !kind.AffectsClients() && !kind.AffectsNetwork() && f.Kind != Split:
		return sim.Fault{}, fmt.Errorf("%s at %v applies to stores, not clients", f.Kind, f.From)
	case f.Kind == Lossy && (f.PPM < 0 || f.PPM > 1_000_000):
		return sim.Fault{}, fmt.Errorf("%s at %v: PPM %d must be between 0 and 1,000,000", f.Kind, f.From, f.PPM)
	case f.By < 0 && f.Kind != ClockStep:
		return sim.Fault{}, fmt.Errorf("%s at %v: By %v must not be negative", f.Kind, f.From, f.By)
	}
	out := sim.Fault{Kind: kind, At: f.From, For: to - f.From, Clients: f.Clients, Amount: f.By, Rate: f.PPM}
	switch f.Kind {
	case ClockStep, ClockLeap, Drop, Evict, Flush:
		out.For = 0
	}
	if kind.AffectsClients() {
		return out, nil
	}
	out.Stores = core.Full(stores)
	if f.Stores != nil {
		out.Stores = 0
	}
	for _, s := range f.Stores {
		if s < 0 || s >= stores {
			return sim.Fault{}, fmt.Errorf("%s at %v: store index %d is out of range for %d stores", f.Kind, f.From, s, stores)
		}
		out.Stores = out.Stores.With(s)
	}
	return out, nil
}

// simKind returns the corresponding kind in package sim.
func (k FaultKind) simKind() (sim.FaultKind, error) {
	var names []string
	for i := range sim.FaultKind(sim.FaultKinds) {
		if i.String() == string(k) {
			return i, nil
		}
		names = append(names, i.String())
	}
	return 0, fmt.Errorf("fault %q is not one of %s", string(k), strings.Join(names, ", "))
}
