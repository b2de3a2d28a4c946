package sim

import (
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// EventKind is the kind of an [Event].
type EventKind uint8

// The events. Comments name the fields that each one sets. At is always set; fields that
// do not apply are -1 or zero.
const (
	Sent       EventKind = iota // a request leaves: Client, Lease, Store, Msg, Verb, Kind, Wait, Attempt, Floor
	Lost                        // a request, or with Response its response, is lost: Client, Store, Msg
	Carried                     // a request was executed: Store, Client, Lease, Msg, Verb, Kind, Wait, Attempt, Outcome, Token, Until
	Answered                    // a response arrives: Client, Lease, Store, Msg, Verb, Outcome, Token
	TimedOut                    // a call timed out: Client, Lease, Store, Msg, Verb
	Asks                        // an acquisition begins: Client, Lease, Key, Mode
	Retries                     // an attempt failed, and another will follow: Client, Lease, Failure
	Fails                       // an acquisition failed: Client, Lease, Failure
	Acquires                    // the lock is held from now on: Client, Lease, Key, Mode, Token, Until
	Renews                      // Client, Lease, Until
	Misses                      // a renewal reached too few stores: Client, Lease
	Loses                       // the client learns that the lease is lost: Client, Lease, Reason
	GivesBack                   // the client releases the lock: Client, Lease
	IsFree                      // every store has responded to the release or failed once: Client, Lease
	Writes                      // a write is sent: Client, Lease, Token, Msg
	WriteDone                   // a resource accepted the write: Client, Lease, Token, Msg; Fenced says which resource
	WriteFails                  // the fenced resource rejected the write: Client, Lease, Token, Msg
	FaultOn                     // Fault
	FaultOff                    // Fault
	Refills                     // a store leaves quarantine: Client, Store
	Closes                      // a locker is closed: Client
	Calms                       // the second phase begins
	Breaks                      // a checker found a violation: Violation is its index
	Reckons                     // a change in the rate of a client's clock moved the end of its lease: Client, Lease, Key, Token, Until
	Promotes                    // a reader became a writer: Client, Lease, Key, Mode, Token, Until
	Demotes                     // a writer became a reader: Client, Lease, Key, Mode, Token, Until
	Stays                       // a change of mode failed: Client, Lease, Failure
	Hears                       // a notification reached a lease: Client, Lease, Store, Key, Wake, Token
)

var eventKindNames = [...]string{
	"sent", "lost", "executed", "responded", "timed out", "requests", "retries", "fails", "acquires", "renews", "misses",
	"loses", "releases", "released", "writes", "write accepted", "write rejected", "fault begins", "fault ends", "refills",
	"closes", "faults end", "violation", "expiry changes", "promotes", "demotes", "mode unchanged", "notified",
}

func (w EventKind) String() string { return eventKindNames[w] }

// Event is an entry in a trace. All events for one message have the same Msg: it is sent, then
// executed or lost, and its response arrives, is lost or times out. A duplicated request is
// executed twice.
type Event struct {
	At        time.Duration // true time since the start
	What      EventKind     // the kind of event
	Client    int
	Store     int
	Lease     int // number of the acquisition, counted from 1; 0 for a recovery
	Msg       uint64
	Key       int
	Mode      core.Mode
	Verb      core.Verb
	Kind      core.Kind
	Attempt   uint32
	Outcome   core.Outcome
	Token     int64
	Floor     int64
	Until     time.Duration // true time at which a vote ends, or a client stops relying on its lease
	Failure   core.Failure
	Reason    core.Reason
	Wake      core.WakeKind
	Wait      core.WaitKind // for Sent and Carried: how the request waits
	Response  bool          // for Lost: the response was lost rather than the request
	Late      bool          // for Answered: the call had already ended
	Fenced    bool
	Stale     bool // for WriteDone and WriteFails: a write of a later holder arrived earlier
	Fault     int
	Violation int
}

// Trace is everything that happened in a run, in order.
type Trace struct {
	Config Config // as it was run, with defaults filled in
	Plan   Plan
	Names  []string // client names; nil means "client 0" and so on
	Stores []string // store names; nil means a, b and so on
	Keys   []string // key names; nil means k0 and so on
	Events []Event
}

// ClientName returns the name of a client.
func (t *Trace) ClientName(client int) string {
	if client >= 0 && client < len(t.Names) {
		return t.Names[client]
	}
	return "client " + strconv.Itoa(client)
}

// Store returns the name of a store.
func (t *Trace) Store(store int) string {
	if store >= 0 && store < len(t.Stores) {
		return t.Stores[store]
	}
	return StoreName(store)
}

// Key returns the name of a key.
func (t *Trace) Key(key int) string {
	if key >= 0 && key < len(t.Keys) {
		return t.Keys[key]
	}
	return "k" + strconv.Itoa(key)
}

// emit adds an event to the hash of the run, and to its trace if there is one.
func (sim *Simulation) emit(e Event) {
	e.At = sim.now
	h := sim.hash
	for _, x := range [...]uint64{
		uint64(e.At), uint64(e.What) | uint64(e.Outcome)<<8 | uint64(e.Verb)<<16 | uint64(e.Kind)<<24 | uint64(uint32(e.Client))<<32,
		uint64(e.Token), uint64(uint32(e.Store)) | uint64(uint32(e.Lease))<<32, e.Msg, uint64(e.Until),
	} {
		h = (h ^ x) * 0x9e3779b97f4a7c15
		h ^= h >> 29
	}
	sim.hash = h
	if sim.watch != nil {
		sim.watch(e)
	}
	if sim.trace != nil {
		sim.trace.Events = append(sim.trace.Events, e)
	}
}
