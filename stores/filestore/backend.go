package filestore

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

type decide = func(rec *model.Record, state *model.KeyState, now model.Time)

// Update implements modelstore.Backend. It calls f with the record and a key's state, and writes
// what f changed.
func (d *directory) Update(ctx context.Context, key string, f decide) error {
	if key == writeprobe.Key && d.full(d.path) {
		return quorum.Undelivered(d.wrap(modelstore.ErrDiskFull))
	}
	release, err := d.lockForCall(ctx, exclusive)
	if err != nil {
		return quorum.Undelivered(d.wrap(err))
	}
	defer release()
	r, err := d.begin(key)
	if err != nil {
		return quorum.Undelivered(d.wrap(err))
	}
	defer r.close()
	f(&r.after.Record, r.model(), r.now)
	if touched, err := d.commit(r); err != nil {
		if !touched {
			err = quorum.Undelivered(err)
		}
		return d.wrap(err)
	}
	return nil
}

// View implements modelstore.Backend: it calls f with what is stored, and
// writes nothing.
func (d *directory) View(ctx context.Context, key string, f decide) error {
	release, err := d.lockForCall(ctx, shared)
	if err != nil {
		return quorum.Undelivered(d.wrap(err))
	}
	defer release()
	r, err := d.begin(key)
	if err != nil {
		return quorum.Undelivered(d.wrap(err))
	}
	defer r.close()
	f(&r.after.Record, r.model(), r.now)
	return nil
}

// update holds the state that one call reads and modifies.
type update struct {
	before, after record
	now           model.Time
	name          *storedName // nil if the call concerns only the record
}

func (r *update) model() *model.KeyState {
	if r.name == nil {
		return nil
	}
	return &r.name.Name
}

func (r *update) close() {
	if r.name != nil {
		r.name.close()
	}
}

// begin reads the record and, unless key is empty, the key's state.
func (d *directory) begin(key string) (*update, error) {
	r := &update{}
	var err error
	if r.before, r.after, err = d.loadRecord(); err != nil {
		return nil, err
	}
	r.now = r.after.Now(d.clock)
	if key != "" {
		r.name, err = d.loadName(key, &r.after, r.now)
	}
	return r, err
}

// commit writes the record first. Its step bounds all counters, so it must be durable before
// another process can see a higher counter. touched is false only if nothing was changed.
func (d *directory) commit(r *update) (touched bool, err error) {
	moved := r.after != r.before
	if moved {
		err = d.writeRecord(r.after)
	} else {
		err = d.syncRecord()
	}
	if err != nil || r.name == nil {
		return moved, err
	}
	made := r.name.file == nil
	touched, err = d.writeName(r.name)
	switch {
	case err != nil:
	case moved:
		d.sweepFiles(r, sweepOnStep)
	case made && touched:
		d.sweepFiles(r, sweepOnCreate)
	}
	return moved || touched, err
}

func (d *directory) wrap(err error) error {
	return fmt.Errorf("file store %s in %s: %w", d.store, d.path, err)
}
