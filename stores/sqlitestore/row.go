package sqlitestore

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// row is a key's row in quorum_lock; see schema. version is not valid if there is no row. life is
// the epoch in which the row was written, and keep is the time until which the counter must be
// retained.
type row struct {
	life, version, counter, writer, keep sql.NullInt64
	held                                 sql.NullString
}

const columns = "l.life, l.version, l.counter, l.writer, l.keep, l.held"

func (r *row) fields() []any {
	return []any{&r.life, &r.version, &r.counter, &r.writer, &r.keep, &r.held}
}

// name converts a row for the model. Votes from before a reboot have expired.
func (r *row) name(rec *record, now model.Time) (n model.KeyState, err error) {
	if r.held.Valid {
		if err := json.Unmarshal([]byte(r.held.String), &n); err != nil {
			return n, fmt.Errorf("%w: %w", errDamaged, err)
		}
	}
	n.Known, n.Counter = r.counter.Valid, r.counter.Int64
	n.Writer, n.Keep = r.writer.Int64 == 1, model.Time(r.keep.Int64)
	if err := checkName(&n); err != nil {
		return n, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if r.version.Valid && model.Time(r.life.Int64) != rec.Life {
		n.Void(&rec.Record, now)
	}
	return n, nil
}

// checkName rejects states that the store never writes, because SQLite has no checksums.
func checkName(n *model.KeyState) error {
	for i, v := range n.Votes {
		switch {
		case !n.Known || v.Token < 1 || v.Token > n.Counter:
			return fmt.Errorf("vote token %d is inconsistent with counter %d", v.Token, n.Counter)
		case i > 0 && n.Votes[i-1].Owner.ID.Compare(v.Owner.ID) >= 0:
			return errors.New("votes are not sorted by owner")
		case quorum.Mode(v.Mode) > quorum.ModeShared, len(n.Votes) > 1 && quorum.Mode(v.Mode) == quorum.ModeExclusive:
			return fmt.Errorf("one of %d votes has invalid mode %d", len(n.Votes), v.Mode)
		}
	}
	if quorum.Previous(n.Last) > quorum.PreviousExpired {
		return fmt.Errorf("invalid previous-holder state %d", n.Last)
	}
	return nil
}

// writeName stores a key's state, and reports whether it inserted a row.
func (c *connection) writeName(key string, n *model.KeyState, was row, rec *record) (changed, made bool, err error) {
	now, err := rowOf(n, rec)
	now.version = was.version
	switch {
	case err != nil:
		return false, false, err
	case isEmpty(n) && !was.version.Valid, now == was:
		return false, false, nil
	case isEmpty(n):
		return true, false, c.deleteName(key)
	}
	return true, !was.version.Valid, c.exec(
		"INSERT INTO main.quorum_lock (name, life, version, counter, writer, keep, held) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) "+
			"ON CONFLICT (name) DO UPDATE SET life = excluded.life, version = excluded.version, counter = excluded.counter, "+
			"writer = excluded.writer, keep = excluded.keep, held = excluded.held",
		key, now.life, was.version.Int64+1, now.counter, now.writer, now.keep, now.held)
}

func rowOf(n *model.KeyState, rec *record) (row, error) {
	whole := func(v int64) sql.NullInt64 { return sql.NullInt64{Int64: v, Valid: true} }
	r := row{life: whole(int64(rec.Life)), keep: whole(int64(n.Keep)), writer: whole(0)}
	if n.Writer {
		r.writer.Int64 = 1
	}
	if n.Known {
		r.counter = whole(n.Counter)
	}
	rest := *n
	rest.Known, rest.Writer = false, false
	rest.Counter, rest.Keep = 0, 0
	if isEmpty(&rest) {
		return r, nil
	}
	text, err := json.Marshal(rest)
	r.held = sql.NullString{String: string(text), Valid: true}
	return r, err
}

func isEmpty(n *model.KeyState) bool {
	return !n.Known && n.Last == 0 && len(n.Votes)+len(n.Tombs)+len(n.Forced)+len(n.Queue) == 0
}

// deleteName deletes a row with its counter, which the trigger in schema otherwise keeps.
func (c *connection) deleteName(key string) error {
	if err := c.exec("UPDATE main.quorum_lock SET counter = NULL WHERE name = ?1", key); err != nil {
		return err
	}
	return c.exec("DELETE FROM main.quorum_lock WHERE name = ?1", key)
}

// Writing calls delete idle rows. Each examines a few rows, continuing from where the previous
// call stopped. A call that inserts a row examines more than one, which bounds the table's size. A
// call that writes the record, about every five minutes, waits for the disk anyway and examines
// many, so that the last idle rows are deleted too.
//
// A process starts after the first key that it inserts, so that short-lived processes do not all
// examine the same rows.
const (
	cleanWithRow    = 4
	cleanWithRecord = 64
)

// keepPrevious is how long a row from an earlier boot is retained, to show how its last lease ended.
const keepPrevious = 10 * time.Minute

// clean examines up to most rows and deletes the idle ones. It runs in the transaction that writes
// the record, whose step ensures that a deleted key restarts above its earlier tokens.
func (f *file) clean(c *connection, s *state, most int) error {
	if f.cleanCursor == "" {
		f.cleanCursor = s.key
	}
	names, err := f.idleNames(c, s, most)
	for _, name := range names {
		if err == nil {
			err = c.deleteName(name)
		}
	}
	return err
}

// idleNames examines the rows after the cursor and advances it.
func (f *file) idleNames(c *connection, s *state, most int) (names []string, err error) {
	rows, err := c.conn.QueryContext(c.ctx,
		"SELECT l.name, "+columns+" FROM main.quorum_lock l WHERE l.name > ?1 ORDER BY l.name LIMIT ?2", f.cleanCursor, most)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	seen, last := 0, ""
	for ; rows.Next(); seen++ {
		var of row
		if err := rows.Scan(append([]any{&last}, of.fields()...)...); err != nil {
			return nil, err
		}
		if last != s.key && of.idle(s) {
			names = append(names, last)
		}
	}
	f.cleanCursor = last
	if seen < most {
		f.cleanCursor = "\x01" // wraps around; almost no key sorts before this
	}
	return names, rows.Err()
}

// idle reports whether a row can be deleted. A corrupt row is kept, so that the next call for its
// key reports the error.
func (r *row) idle(s *state) bool {
	if model.Time(r.life.Int64) != s.after.Life {
		return s.now >= s.after.Life.Add(keepPrevious)
	}
	n, err := r.name(&s.after, s.now)
	return err == nil && n.Idle(&s.after.Record, s.now)
}
