// Package model specifies a store as pure data: a record with the store's own state, the state of
// each key, and the effect of every request on both.
//
//	rec := model.NewRecord("redis-a", "run-1", now)
//	var state model.KeyState
//	response := model.Apply(&rec, &state, request, now)
//
// In-process stores, such as the memory and file stores, run the model directly. For servers that
// cannot run code, such as etcd, the client applies the model and writes the result. The
// simulator's nodes also run it, and all other stores are tested against it.
//
// The model uses no clock, goroutine or randomness. Callers of [Apply] pass the time and must make
// each call atomic.
package model

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Time is a reading of a store's own clock, in microseconds since 1970. It may jump, even
// backwards.
type Time int64

// Add returns t + d, rounded up to a whole microsecond, so that a vote never expires earlier than
// requested.
func (t Time) Add(d time.Duration) Time {
	whole := Time(d / time.Microsecond)
	if d%time.Microsecond > 0 {
		whole++
	}
	return t + whole
}

// Sub returns t - u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t-u) * time.Microsecond }

// step returns the number of whole step periods since 1970.
func (t Time) step() int64 { return int64(t) / int64(core.StepPeriod/time.Microsecond) }

// VotingState indicates whether a store votes and, if not, why.
type VotingState uint8

// The states of a store. The zero value means that there is no record, so a store that has lost all
// its data enters quarantine without special handling.
const (
	Missing     VotingState = iota // there is no record; the next request starts a quarantine
	Doubtful                       // data may have been lost; the next request starts a quarantine
	Voting                         // the store has lost no data since Base was set
	Quarantined                    // the store grants no new tokens until it is raised, at End or later
	Unused                         // like Missing, but the server proves that none of its votes can still be held; never stored
)

// Record is a store's own state. The zero Record represents a missing record. Records are
// comparable, so that a backend can skip writing an unchanged one.
//
// Backends store Records and KeyStates by field name, and the constants above as numbers. Renaming or
// renumbering them changes a stored format.
type Record struct {
	Standing VotingState // whether the store votes
	Lost     bool        // the record was missing when the quarantine began, so Step comes from the clock
	Serving  uint8       // how many of Serves are used; 0 before the first request
	Serves   [2]uint64   // fingerprints of the sets that the store serves; two while the set changes
	Member   string      // the store's name in the set
	Run      string      // identifies this run of the server and, with End, a quarantine
	End      Time        // when the quarantine may end
	Base     int64       // exclusive tokens are above it; see also [Record.Unused]
	Step     int64       // high-water mark: a key without a counter starts at Step << core.StepBits
	Moved    Time        // when Step last changed
}

// KeyState is the stored state of one key. Votes, Tombs and Forced are sorted by ID and have at most
// one element per ID, so that equal KeyStates have equal encodings.
type KeyState struct {
	Votes   []Vote
	Tombs   []Tombstone // tombstones of released attempts
	Forced  []Forced
	Queue   []Entry       // waiters in order of ticket and ID, at most one entry for each ID
	Known   bool          // a counter exists; otherwise the key starts at the record's step
	Writer  bool          // the counter was last given to a writer, so the next reader needs a new token
	Counter int64         // if Known, an upper bound of all granted tokens
	Keep    Time          // until then the counter must be kept; later it may be dropped once the step has passed it
	Last    core.Previous // how the previous holder ended
}

// Vote is a granted vote.
type Vote struct {
	Owner core.Owner
	Mode  core.Mode
	Token int64
	Since Time
	Until Time // the vote ends at this instant
	Label string
}

// Tombstone rejects attempts by ID up to Attempt. Those attempts were released,
// but one of their requests may still arrive.
type Tombstone struct {
	ID      core.ID
	Attempt uint32
	Until   Time
}

// Forced records an owner whose vote was removed by force, so that the owner can be informed.
type Forced struct {
	ID    core.ID
	Label string // label of the owner that took over
	Until Time
}

// Clone returns a KeyState that shares no memory with k.
func (k *KeyState) Clone() KeyState {
	c := *k
	c.Votes = slices.Clone(k.Votes)
	c.Tombs = slices.Clone(k.Tombs)
	c.Forced = slices.Clone(k.Forced)
	c.Queue = slices.Clone(k.Queue)
	return c
}
