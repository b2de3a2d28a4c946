package pgstore

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum"
)

// This file rejects a *sql.DB that draws on a pgx pool, as one from stdlib.OpenDBFromPool does. After a failover, the
// store closes its connections to the old primary. Such a *sql.DB only returns them to the pgx pool and gets them back
// later, so a holder would keep renewing on the old server while another client acquired the lock on the new one.

var errPoolBacked = fmt.Errorf("%w: a *sql.DB from stdlib.OpenDBFromPool or GetPoolConnector cannot follow a failover; "+
	"pass its pgx pool to pgstore.New instead", quorum.ErrUnsupported)

// wrapperKey names the first [stdlib.Conn] that was seen to wrap a pgx connection, in that connection's custom data.
const wrapperKey = sessionKey + ".wrapper"

// conn fails if the *sql.DB draws on a pgx pool. That shows only when a connection is
// reused, so the first call takes one twice. Otherwise the store could grant a lock and then refuse to renew it.
func (d sqlDB) conn(ctx context.Context) (conn, func(), error) {
	for confirmed := d.checked.Load(); ; confirmed = true {
		c, done, err := d.db.Conn(ctx)
		if err != nil {
			return nil, nil, err
		}
		err = c.Raw(claimWrapper)
		if err == nil && confirmed {
			d.checked.Store(true)
			return sqlConn{c, d.pgx}, done, nil
		}
		done()
		if err != nil {
			d.checked.Store(false)
			return nil, nil, err
		}
	}
}

// claimWrapper records that a driver connection owns its pgx connection, and fails if another one did before. Only a
// pgx pool lets a connection outlive its wrapper.
func claimWrapper(raw any) error {
	std, ok := raw.(*stdlib.Conn)
	if !ok {
		return nil
	}
	data := std.Conn().PgConn().CustomData()
	if first, seen := data[wrapperKey]; seen && first != std {
		return errPoolBacked
	}
	data[wrapperKey] = std
	return nil
}
