package filestore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/platform"
)

// Syncing every write would make each call wait for the disk, but unsynced files can lose data in a power failure.
// For example, a key's counter may fall back from 9 to 7, although token 8 must never be issued again. The store
// therefore syncs only the record, whose step is an upper bound for all counters, and continues above that bound
// after a reboot.

// record is the state of the store as a whole. It is synced before a call returns. It changes when
// a quarantine begins or ends, and when the step moves, which happens at most every five minutes
// except for large floors. Key files need no fsync:
//
//   - A killed process loses no completed write. Only a power failure does, and that
//     causes a reboot.
//   - A reboot ends all votes, because their holders ran on this machine.
//   - The step bounds every counter: the model moves it before a counter exceeds it,
//     and it is durable before the key is written. The next epoch starts from the next
//     step (model.Record.Resume), so no token repeats even if key files are stale, torn
//     or missing.
//
// In exchange, tokens jump to the next step at each boot. A call takes about 20 system calls,
// whereas fsync would take a millisecond.
type record struct {
	Format         int
	platform.Epoch            // its Life is the suffix of key files
	Before         model.Time // the Life before this one, or 0
	model.Record
}

const recordFormat = 1

// nextEpoch returns the successor of old after a reboot or the loss of the record.
func (d *directory) nextEpoch(old record) record {
	r := old
	r.Format, r.Before = recordFormat, old.Life
	r.Epoch = old.Next(d.boot, d.clock, d.wall())
	return r
}

// recordCache is the record as this process last read or wrote it.
type recordCache struct {
	text   []byte
	record record
	synced bool // it is on disk
}

// loadRecord returns the record as stored, and as updated for the current boot. The caller holds
// the lock.
func (d *directory) loadRecord() (before, after record, err error) {
	f, text, err := d.read(recordName)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// Votes of any epoch may have been lost, so a quarantine begins.
		after = d.nextEpoch(record{})
		after.Member = d.store
		after.Restart(d.boot)
		return before, after, nil
	case err == nil:
		before, err = d.parseRecord(text)
		_ = f.Close()
	}
	if err != nil {
		return before, after, fmt.Errorf("cannot read the record %s: %w; if it cannot be repaired, remove it: "+
			"the store treats that as data loss and is quarantined for MaxTTL", filepath.Join(d.path, recordName), err)
	}
	if before.Boot == d.boot {
		return before, before, nil
	}
	after = d.nextEpoch(before)
	after.Resume(d.boot, after.Now(d.clock))
	if d.remote {
		// The other boot ID may belong to another machine whose holders are alive. Their votes use
		// that machine's clock, so they must be treated as lost.
		after.Restart(d.boot)
	}
	return before, after, nil
}

func (d *directory) parseRecord(text []byte) (r record, err error) {
	if bytes.Equal(text, d.cached.text) {
		return d.cached.record, nil
	}
	value, _, err := openCell(text)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(value, &r); err != nil {
		return r, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if r.Format != recordFormat {
		return r, fmt.Errorf("unsupported format %d, want %d; all processes must use the same version", r.Format, recordFormat)
	}
	d.cached = recordCache{text: text, record: r}
	return r, nil
}

// writeRecord replaces the record durably.
func (d *directory) writeRecord(r record) error {
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	text := newCell(value)
	if err := d.replaceFile(recordName, text, true); err != nil {
		return err
	}
	d.cached = recordCache{text: text, record: r, synced: true}
	return nil
}

// syncRecord syncs the record unless it is known to be durable. Its writer may have been killed,
// or may have failed, after it became visible.
func (d *directory) syncRecord() error {
	if d.cached.synced {
		return nil
	}
	f, _, err := d.open(recordName)
	if err != nil {
		return err
	}
	if err := errors.Join(d.sync(f), f.Close(), d.syncNames(".")); err != nil {
		return fmt.Errorf("sync the record: %w", err)
	}
	d.cached.synced = true
	return nil
}
