package sqlitestore

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// file implements [modelstore.Backend]. Each call reads the record and the key's row in a
// transaction, applies the model, and writes the result.

// decision applies the model to the state that was read.
type decision = func(rec *model.Record, state *model.KeyState, now model.Time)

// Update implements [modelstore.Backend].
func (f *file) Update(ctx context.Context, key string, decide decision) error {
	if key == writeprobe.Key && f.full(f.path) {
		return quorum.Undelivered(f.wrap(modelstore.ErrDiskFull))
	}
	return f.exclusively(ctx, func(c *connection) (noEffect bool, err error) { return f.update(ctx, c, key, decide) })
}

// exclusively calls change with a connection, serializing the calls of this process. noEffect
// reports that a failed change modified nothing.
func (f *file) exclusively(ctx context.Context, change func(*connection) (noEffect bool, err error)) error {
	select {
	case f.writer <- struct{}{}:
		defer func() { <-f.writer }()
	case <-ctx.Done():
		return quorum.Undelivered(f.wrap(fmt.Errorf("waiting for other calls of this process: %w", context.Cause(ctx))))
	}
	c, err := f.connect(ctx)
	if err != nil {
		return quorum.Undelivered(f.wrap(err))
	}
	defer c.close()
	noEffect, err := change(c)
	if err != nil && noEffect {
		return quorum.Undelivered(f.wrap(err))
	}
	if err != nil {
		return f.wrap(err)
	}
	return nil
}

// update runs one transaction. noEffect reports that a failed update modified nothing.
func (f *file) update(ctx context.Context, c *connection, key string, decide decision) (noEffect bool, err error) {
	if err := c.begin(ctx); err != nil {
		return true, err
	}
	read, err := f.load(c, key)
	if err == nil {
		err = f.checkJournal(c)
	}
	if err != nil {
		c.rollback()
		return true, err
	}
	decide(&read.after.Record, read.modelName(), read.now)
	changed, err := f.write(c, read)
	if err != nil || !changed {
		c.rollback()
		return true, err
	}
	if read.after != f.synced && !c.syncs {
		// This commit must be durable; see record. The setting cannot change within a transaction,
		// so the transaction is restarted.
		c.rollback()
		if err := c.waitForDisk(); err != nil {
			return true, err
		}
		return f.update(ctx, c, key, decide)
	}
	if noEffect, err := c.commit(ctx); err != nil {
		return noEffect, err
	}
	f.synced = read.after
	return true, nil
}

// View implements [modelstore.Backend].
func (f *file) View(ctx context.Context, key string, decide decision) error {
	read, err := f.read(ctx, key)
	if err != nil {
		return quorum.Undelivered(f.wrap(err))
	}
	decide(&read.after.Record, read.modelName(), read.now)
	return nil
}

// query calls read with a connection, outside a transaction; see [connection.read].
func (f *file) query(ctx context.Context, read func(*connection) error) error {
	c, err := f.connect(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	return c.read(ctx, func() error { return read(c) })
}

// read reads the record and a key. It needs no transaction, since it is one statement.
func (f *file) read(ctx context.Context, key string) (s *state, err error) {
	err = f.query(ctx, func(c *connection) error {
		s, err = f.load(c, key)
		return err
	})
	return s, err
}

// state is the record and a key, as a call read them and as the model changes them.
type state struct {
	before, after record // as stored, and as modified
	now           model.Time
	key           string // empty if the call concerns only the record
	row           row    // as stored
	state         model.KeyState
}

func (s *state) modelName() *model.KeyState {
	if s.key == "" {
		return nil
	}
	return &s.state
}

const loadQuery = "SELECT r.record, " + columns + " FROM (SELECT 1) LEFT JOIN main.quorum_record r LEFT JOIN main.quorum_lock l ON l.name = ?1"

func (f *file) load(c *connection, key string) (*state, error) {
	if err := f.checkReplaced(); err != nil {
		return nil, err
	}
	s := &state{key: key}
	var text sql.NullString
	err := c.conn.QueryRowContext(c.ctx, loadQuery, key).Scan(append([]any{&text}, s.row.fields()...)...)
	if err != nil {
		return nil, err
	}
	if s.before, s.after, err = f.loadRecord(text.String); err != nil {
		return nil, err
	}
	s.now = s.after.Now(f.clock)
	if s.state, err = s.row.name(&s.after, s.now); err != nil {
		return nil, fmt.Errorf("cannot read the row of %q in quorum_lock: %w; the key's holder is unknown. "+
			"Delete the row once its holder has stopped or MaxTTL has passed; its counter is preserved", key, err)
	}
	return s, nil
}

// write stores the record and the key if they changed, and deletes some idle rows.
func (f *file) write(c *connection, s *state) (changed bool, err error) {
	if s.after.Standing == model.Unused { // the call did not concern the quarantine, and this is never stored
		s.after.Standing = model.Missing
	}
	recordChanged := s.after != s.before
	if recordChanged {
		if err := c.writeRecord(s.after); err != nil {
			return false, err
		}
	}
	if s.key == "" {
		return recordChanged, nil
	}
	rowChanged, made, err := c.writeName(s.key, &s.state, s.row, &s.after)
	switch {
	case err != nil:
		return false, err
	case recordChanged:
		err = f.clean(c, s, cleanWithRecord)
	case made:
		err = f.clean(c, s, cleanWithRow)
	}
	return recordChanged || rowChanged, err
}
