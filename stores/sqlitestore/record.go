package sqlitestore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/platform"
)

// Syncing every commit would make each call wait for the disk, but unsynced commits can be lost in a power failure.
// For example, a key's counter may fall back from 9 to 7, although token 8 must never be issued again. The store
// therefore syncs only changes of the record, whose step is an upper bound for all counters, and continues above that
// bound after a reboot.

// record is the state of the store as a whole.
//
// A commit that changes the record is durable regardless of PRAGMA synchronous. In WAL mode other
// commits need not be, so acquiring a lock does not wait for the disk:
//
//   - A killed process loses no completed write. Only a power failure does, and that
//     causes a reboot.
//   - A reboot ends all votes, because their holders ran on this machine.
//   - Tokens still increase. The record's step bounds every counter, and is durable before
//     a counter depends on it. The next boot starts from the following step
//     (model.Record.Resume), even if SQLite recovers an older state.
type record struct {
	Format int
	platform.Epoch
	File string // the file's identity; a copy is a different store
	// First reports that this is the first file ever created in its directory, so no vote can be
	// held in a deleted predecessor. It matters only until the first vote.
	First bool `json:",omitempty"`
	model.Record
}

const recordFormat = 1

var errDamaged = errors.New("damaged")

// parsed caches the most recently parsed record.
type parsed struct {
	text   string
	record record
}

// loadRecord returns the record as stored, and as updated for the current boot. text is empty if
// there is no record.
func (f *file) loadRecord(text string) (before, after record, err error) {
	if text == "" {
		// Users delete the file to release a lock while other processes may still be using it, so
		// a file without a record starts in quarantine.
		after = f.next(record{})
		after.Member = f.store
		after.Restart(f.boot)
		return before, after, nil
	}
	if before, err = f.parseRecord(text); err != nil {
		return before, after, fmt.Errorf("cannot read the row in quorum_record: %w; if it cannot be repaired, delete it: "+
			"the store treats that as data loss and is quarantined for MaxTTL", err)
	}
	after = before
	if before.Boot != f.boot {
		after = f.next(before)
		after.Resume(f.boot, after.Now(f.clock))
	}
	// On a network file system, the other boot ID may belong to another machine whose holders are
	// alive. A copy lacks the votes granted after it was made.
	if (before.Boot != f.boot && f.remote) || before.File != f.server {
		after.File, after.First = f.server, false
		after.Restart(f.boot)
	}
	if after.First && after.Standing == model.Missing {
		after.Standing = model.Unused
	}
	return before, after, nil
}

// noteUnused records that the file is the first in its directory. That overrides a quarantine that
// another process may have started since the file was created.
func (f *file) noteUnused(ctx context.Context) error {
	if f.remote {
		return nil
	}
	return f.exclusively(ctx, func(c *connection) (noEffect bool, err error) {
		if err := c.begin(ctx); err != nil {
			return true, err
		}
		read, err := f.load(c, "")
		if unused := read != nil && (read.before == record{} || read.before.Lost); err != nil || !unused {
			c.rollback()
			return true, err
		}
		r := f.next(record{First: true})
		r.Member, r.Run = f.store, f.boot
		if err := c.writeRecord(r); err != nil {
			c.rollback()
			return true, err
		}
		return c.commit(ctx)
	})
}

// next returns the record that follows old after a reboot, or after old was lost.
func (f *file) next(old record) record {
	r := old
	r.Format, r.File = recordFormat, f.server
	r.Epoch = old.Next(f.boot, f.clock, f.wall())
	return r
}

func (f *file) parseRecord(text string) (r record, err error) {
	if p := f.parsed.Load(); p != nil && p.text == text {
		return p.record, nil
	}
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return r, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if r.Format != recordFormat {
		return r, fmt.Errorf("unsupported format %d, want %d; all processes must use the same version", r.Format, recordFormat)
	}
	f.parsed.Store(&parsed{text, r})
	return r, nil
}

// writeRecord writes the record.
func (c *connection) writeRecord(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return c.exec("INSERT INTO main.quorum_record (id, record) VALUES (1, ?1) "+
		"ON CONFLICT (id) DO UPDATE SET record = excluded.record", string(text))
}
