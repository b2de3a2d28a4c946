// Package register implements the protocol for lock values. Like those of package core, its state machine has
// no side effects. Package internal/engine/lockvalue sends its calls.
//
// A holder that has lost its lock must not overwrite the value of the next one. For example, A pauses with token 5, and
// B acquires the lock with token 6 and reads the value. B writes it back under token 6, so a quorum rejects A's write.
package register

import (
	"cmp"
	"slices"
)

// Version orders the values of a key. Every write has a distinct version.
type Version struct {
	Token int64  // fencing token of the lease that wrote
	Seq   uint32 // counts the writes under that token
	Nonce uint32 // random; distinguishes concurrent writes
}

// Compare returns -1, 0 or 1 if v is older than, the same as, or newer than w.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Token, w.Token), cmp.Compare(v.Seq, w.Seq), cmp.Compare(v.Nonce, w.Nonce))
}

// Value is a lock value as the stores keep it. The zero Value means that there is none.
type Value struct {
	Version
	Text  string
	Until int64 // Unix time, in seconds, after which the stores may drop the value
}

// Call is a compare-and-swap that replaces Old with Put and returns the resulting value. If
// Old equals Put, it is a read.
type Call struct {
	Store    int
	Old, Put Value
}

// Response is a store's value after a [Call].
type Response struct {
	Value
	Complete bool // the store has every value that it ever acknowledged
}

// Register is the state machine for one read or write of a lock value. These rules make it safe:
//
//   - Stores replace a value only by compare-and-swap, so no client overwrites a value that
//     it has not seen.
//   - A holder that reads writes the value back under its own version. A quorum then rejects
//     writes from earlier holders, and later reads return this value or a newer one.
//   - An operation is complete once a quorum has its version. A store that may lack values
//     does not count, but its value is never overwritten by an older one.
//
// The caller must end an operation within MaxTTL. A store that lost data takes longer than that to
// become complete again, so no response from before the loss can still count by then. It must also
// report a failure if the lease ended first, because a later holder may have written the previous value
// back to a store outside this operation's quorum.
type Register struct {
	quorum func(has func(store int) bool) bool
	token  int64
	nonce  uint32
	edit   func(found Value) Value
	cells  []cell
	newest Value // newest value found so far
	target Value // what a quorum must have; zero while stores are only read
	seq    uint32
	stage  Stage

	readUntilSettled bool // see ReadUntilSettled
}

// cell is what the operation knows about one store.
type cell struct {
	Response
	known, busy, failed bool
}

// Stage is the state of a Register.
type Stage uint8

// The stages.
const (
	Active    Stage = iota
	Done            // see Value
	Overtaken       // a later holder has used the value
)

// New returns an operation on n stores. quorum reports whether the stores for which has
// returns true form a quorum. token is the fencing token of an exclusive lease, and nonce is
// random. edit maps the value found to the value to write, which may be the same.
//
// If token is 0, the operation is a read without a lease and does not call edit.
func New(n int, quorum func(has func(store int) bool) bool, token int64, nonce uint32, edit func(Value) Value) *Register {
	return &Register{quorum: quorum, token: token, nonce: nonce, edit: edit, cells: make([]cell, n)}
}

// StartAfter makes the operation write versions above seq, which is the highest [Register.Seq] of the
// lease's earlier operations. A failed write may have reached only stores that this operation does
// not read, and would otherwise replace this write later.
func (r *Register) StartAfter(seq uint32) { r.seq = seq }

// SkipRead lets a write start with its compare-and-swap, on the guess that the stores still have last, which is
// the result of an earlier operation of the lease. A store that has another value responds with it, so a wrong
// guess only costs the round trip that a read would have taken. Call it after StartAfter.
//
// edit must ignore the value that it is given. Otherwise the first request could give an outdated value a new
// version in a store that has missed a write, and that version could outrank the write.
func (r *Register) SkipRead(last Value) {
	if last.Token != r.token {
		return
	}
	for i := range r.cells {
		r.cells[i] = cell{Response: Response{Value: last}, known: true} // not Complete, so it does not count
	}
	r.newest = last
	r.chooseTarget()
}

// RequireOne makes the operation accept only quorums that include a store for which required returns true.
func (r *Register) RequireOne(required func(store int) bool) {
	isQuorum := r.quorum
	r.quorum = func(has func(int) bool) bool {
		for i := range r.cells {
			if has(i) && required(i) {
				return isQuorum(has)
			}
		}
		return false
	}
}

// Seq returns the highest sequence number that the operation may have written.
func (r *Register) Seq() uint32 { return r.seq }

// Stage returns the state of the operation.
func (r *Register) Stage() Stage { return r.stage }

// Value returns the value that was written or, without a lease, the newest that was found.
func (r *Register) Value() Value { return r.newest }

// Settled reports whether a quorum has the value. A read without a lease may return a value whose
// write is still in progress or was interrupted by a crash.
func (r *Register) Settled() bool {
	return r.quorum(func(i int) bool { return r.counts(i) && r.cells[i].Version == r.newest.Version })
}

// EarliestExpiry returns the lowest Until with which a store has reported [Register.Value].
func (r *Register) EarliestExpiry() int64 {
	until := r.newest.Until
	for _, c := range r.cells {
		if c.known && c.Version == r.newest.Version {
			until = min(until, c.Until)
		}
	}
	return until
}

// SawText reports whether the latest response of any store has a value that is not empty.
func (r *Register) SawText() bool {
	return slices.ContainsFunc(r.cells, func(c cell) bool { return c.known && c.Text != "" })
}

// Waiting reports whether any response is outstanding.
func (r *Register) Waiting() bool {
	return slices.ContainsFunc(r.cells, func(c cell) bool { return c.busy })
}

// OnResponse handles the response of a store.
func (r *Register) OnResponse(store int, a Response) {
	r.cells[store] = cell{Response: a, known: true}
	if r.stage != Active {
		return
	}
	if r.token > 0 && a.Token > r.token {
		r.stage = Overtaken
		return
	}
	if a.Compare(r.newest.Version) > 0 && !r.wrote(a.Version) {
		r.newest = a.Value
		if r.writing() {
			r.chooseTarget()
		}
	}
	if r.token == 0 {
		r.checkRead()
		return
	}
	if !r.writing() && r.quorum(r.counts) {
		r.chooseTarget()
	}
	if r.writing() && r.quorum(func(i int) bool { return r.counts(i) && r.cells[i].Version == r.target.Version }) {
		r.stage, r.newest = Done, r.target
	}
}

// writing reports whether the operation has read enough stores to choose a target.
func (r *Register) writing() bool { return r.target != (Value{}) }

// wrote reports whether v is the current or an earlier target of this operation. An earlier target
// is no reason to choose a new one: the responses to each target would then prompt the next.
func (r *Register) wrote(v Version) bool {
	ours := v.Token == r.token && v.Nonce == r.nonce
	return r.writing() && ours && v.Seq <= r.target.Seq
}

// Fail handles a call that ended without a response. The store may have executed it.
func (r *Register) Fail(store int) {
	r.cells[store] = cell{failed: true}
	if r.token == 0 {
		r.checkRead()
	}
}

// ReadUntilSettled makes a read without a lease continue until a quorum has the newest value or all stores
// have responded. Otherwise the value could appear unsettled because stores that lack it responded
// first.
func (r *Register) ReadUntilSettled() { r.readUntilSettled = true }

// checkRead ends a read without a lease if enough stores have responded.
func (r *Register) checkRead() {
	if r.stage != Active || !r.quorum(r.counts) {
		return
	}
	if !r.readUntilSettled || r.Settled() || !r.Waiting() {
		r.stage = Done
	}
}

// counts reports whether a store's response counts towards a quorum.
func (r *Register) counts(i int) bool { return r.cells[i].known && r.cells[i].Complete }

// chooseTarget chooses the value that a quorum must have: newer than all that were found.
func (r *Register) chooseTarget() {
	if r.newest.Token == r.token {
		r.seq = max(r.seq, r.newest.Seq)
	}
	r.seq++ // each target of an operation needs a distinct version
	r.target = r.edit(r.newest)
	r.target.Version = Version{Token: r.token, Seq: r.seq, Nonce: r.nonce}
}

// Calls returns the calls to send now: one for each idle store that must be read or written.
func (r *Register) Calls() (calls []Call) {
	if r.stage != Active {
		return nil
	}
	for i := range r.cells {
		c := &r.cells[i]
		writes := c.known && r.writing() && c.Version != r.target.Version
		needsCall := !c.known || writes
		if c.busy || c.failed || !needsCall {
			continue
		}
		call := Call{Store: i}
		if writes {
			call.Old, call.Put = c.Value, r.target
		}
		c.busy = true
		calls = append(calls, call)
	}
	return calls
}
