package lockvalue

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/register"
)

// The clients that recover a store's values do not know each other, and any of them may exit at any time. They share
// their state through a record in the recovering store. For example, a client that has copied all keys up to "m" saves
// that there, and the next client continues after "m".

// RecordKey is the reserved key under which each store keeps its own recovery record. The record is
// stored as a value with the zero version, so it is never copied to another store.
const RecordKey = "#recovery"

const (
	recordRetention = 30 * 24 * time.Hour
	lossRetention   = 24 * time.Hour // how long Probe reports a loss
)

// record is the state that clients share about the recovery of one store. Its times come from the
// clients' wall clocks.
type record struct {
	progress
	LostAt   time.Time  `json:"lost_at,omitzero"`   // when the store was last restored from too few others
	EmptyAt  time.Time  `json:"empty_at,omitzero"`  // replaces LostAt if no store showed earlier use; see Health
	RaisedAt time.Time  `json:"raised_at,omitzero"` // see Set.KeepComplete
	Check    emptyCheck `json:"empty_check,omitzero"`

	Claims map[string]claim `json:"claims,omitempty"` // by task
}

// progress is valid only for the epoch with its Base.
//
// After is preferred because it holds for any choice of sources. With only Scan, short-lived clients that
// reach different sources would keep restarting each other's copy.
type progress struct {
	Base      int64  `json:"base"`
	After     string `json:"after,omitempty"`     // all keys up to this one have been copied
	Uncovered bool   `json:"uncovered,omitempty"` // some were copied from stores that did not cover the set
	Scan      scan   `json:"scan,omitzero"`       // replaces After if the keys take more than one page
}

func (p progress) started() bool { return p.After != "" || p.Scan.started() }

// in returns the progress that was made in an epoch.
func (p progress) in(e Epoch) progress {
	if p.Base != e.Base {
		return progress{Base: e.Base}
	}
	return p
}

// decodeRecord treats an unreadable record as missing, which restarts the copy.
func decodeRecord(v register.Value) (r record) {
	if json.Unmarshal([]byte(v.Text), &r) != nil {
		return record{}
	}
	return r
}

// updateRecord applies edit to a store's record by compare-and-swap and returns the result.
func updateRecord(ctx context.Context, store Store, edit func(*record) error) (record, error) {
	a, err := read(ctx, store, RecordKey)
	for err == nil {
		r := decodeRecord(a.Value)
		if err := edit(&r); err != nil {
			return record{}, err
		}
		var text []byte
		if text, err = json.Marshal(r); err != nil {
			break
		}
		put := register.Value{Text: string(text), Until: time.Now().Add(recordRetention).Unix()}
		if a, err = store.Swap(ctx, RecordKey, a.Value, put); err == nil && a.Value == put {
			return r, nil
		}
	}
	return record{}, err
}

// Health is the state of one store's values.
type Health struct {
	Complete bool
	LostAt   time.Time // when a possible loss was detected; zero if not within the last day
	// EmptyAt is like LostAt for a recovery that found no value and no other sign of earlier use, as it
	// also does in a new set.
	EmptyAt time.Time
}

// Probe reads a store's health with a single request.
func Probe(ctx context.Context, store Store) (Health, error) {
	a, err := read(ctx, store, RecordKey)
	r := decodeRecord(a.Value)
	return Health{Complete: a.Complete, LostAt: ifRecent(r.LostAt), EmptyAt: ifRecent(r.EmptyAt)}, err
}

// ifRecent returns the time of a loss that is still reported, and otherwise the zero time.
func ifRecent(at time.Time) time.Time {
	if time.Since(at) < lossRetention {
		return at
	}
	return time.Time{}
}
