package sqlitestore

import (
	"context"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

var _ quorum.Lister = (*Store)(nil)

const listedRows = 500 // in a page

// List implements [quorum.Lister]. A page contains the held locks among the next rows in key order.
func (s *Store) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	page, err := s.file.list(ctx, from)
	if err != nil {
		return quorum.Page{}, s.file.wrap(err)
	}
	return page, nil
}

func (f *file) list(ctx context.Context, from string) (page quorum.Page, err error) {
	read, err := f.read(ctx, "") // the record determines which votes are current
	if err != nil {
		return page, err
	}
	err = f.query(ctx, func(c *connection) error {
		page = quorum.Page{}
		rows, err := c.conn.QueryContext(c.ctx,
			"SELECT l.name, "+columns+" FROM main.quorum_lock l WHERE l.name > ?1 ORDER BY l.name LIMIT ?2", from, listedRows)
		if err != nil {
			return err
		}
		defer rows.Close()
		seen := 0
		for key := ""; rows.Next(); seen++ {
			var of row
			if err := rows.Scan(append([]any{&key}, of.fields()...)...); err != nil {
				return err
			}
			n, err := of.name(&read.after, read.now)
			if err != nil {
				return err
			}
			if len(n.Votes) > 0 {
				page.Names = append(page.Names, key)
			}
			page.Next = key
		}
		if seen < listedRows {
			page.Next = ""
		}
		return rows.Err()
	})
	return page, err
}

var _ quorum.CounterScanner = (*Store)(nil)

// HighestCounter implements [quorum.CounterScanner].
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (highest int64, err error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	err = s.file.query(ctx, func(c *connection) error {
		return c.conn.QueryRowContext(c.ctx, "SELECT coalesce(max(counter), 0) FROM main.quorum_lock").Scan(&highest)
	})
	if err != nil {
		return 0, s.file.wrap(err)
	}
	return highest, nil
}
