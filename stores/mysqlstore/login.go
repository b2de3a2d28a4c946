package mysqlstore

import (
	"context"
	"database/sql/driver"
	"net/url"

	"github.com/quorumlock/quorum/stores/kvstore"
)

// loginConnector applies a [kvstore.LoginPause] to the connections of the store's own pool.
type loginConnector struct {
	driver.Connector
	user  func() *url.Userinfo
	pause kvstore.LoginPause
}

func withLoginPause(ctx context.Context, dsn *url.URL, c driver.Connector) driver.Connector {
	dsn, _ = withoutAliases(dsn) // as in configOf, which has reported any error
	return &loginConnector{Connector: c, user: kvstore.Credentials(ctx, dsn)}
}

func (c *loginConnector) Connect(ctx context.Context) (conn driver.Conn, err error) {
	err = c.pause.Do(c.user(), func() (bool, error) {
		conn, err = c.Connector.Connect(ctx)
		return number(err) == errLoginDenied || number(err) == errNoPassword, err
	})
	return conn, err
}
