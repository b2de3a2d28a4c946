package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// Opener returns the [quorum.Opener] for DSNs such as
//
//	mysql://user:password@10.0.0.1:3306/app?tls=true
//
// for both MySQL and MariaDB. The scheme mariadb means the same. The parameters are:
//
//   - name: the store's name, which all clients must share; see [New]
//   - table: see [Table]
//   - tls: true requires TLS and verifies the server's certificate; verify-ca does not check its host
//     name, skip-verify checks nothing, and preferred also allows an unencrypted connection
//   - cacert: a PEM file with the CA to trust instead of the system roots; implies tls=true
//   - cert, key: PEM files with a client certificate and its key; they imply tls=true
//   - socket: the path of a Unix socket, in place of the host
//   - allow_volatile: see [AllowVolatile]
//   - connection_limit: the most connections to open, if that is fewer than 16
//
// The DSNs of go-sql-driver, JDBC and common frameworks also work; see docs/stores/mysql.md. Key
// stores do not. Unlike in some clients, useSSL=true or a CA file without a mode means tls=true.
// The mode REQUIRED means skip-verify.
//
// Calls fail with [quorum.ErrNoSchema] until [quorum.Locker.Init] or [Store.Setup] has created the table. The store
// opens up to 16 connections, which Close closes. The default name consists of the scheme, address and database,
// and the table unless it is the default.
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"mysql", "mariadb"}, Open: open, Name: nameOf}
}

func nameOf(dsn *url.URL) string {
	dsn, _ = withoutAliases(dsn) // open reports the error
	query, kept := dsn.Query(), url.Values{}
	if table := query.Get("table"); table != "" && table != defaultTable {
		kept.Set("table", table)
	}
	host := address(dsn)
	if query.Has("socket") {
		kept.Set("socket", query.Get("socket"))
		if query.Get("socket") != "" {
			host = ""
		}
	}
	place := url.URL{Scheme: "mysql", Host: host, Path: strings.TrimRight(dsn.Path, "/"), RawQuery: kept.Encode()}
	return place.String()
}

// address returns the host and port, or "" if the DSN has no host.
func address(dsn *url.URL) string {
	if dsn.Hostname() == "" {
		return ""
	}
	return net.JoinHostPort(dsn.Hostname(), cmp.Or(dsn.Port(), "3306"))
}

func open(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
	config, err := configOf(ctx, dsn)
	if err != nil {
		return nil, err
	}
	options, err := volatileOptions(dsn.Query())
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	db, query := sql.OpenDB(withLoginPause(ctx, dsn, connector)), dsn.Query()
	limit := connectionLimit(dsn)
	db.SetMaxOpenConns(limit)
	db.SetMaxIdleConns(limit)
	db.SetConnMaxLifetime(connectionLifetime)
	t := &table{pool: newPool(db, true, limit)}
	s, err := newStore(query.Get("name"), t, append(options, Table(cmp.Or(query.Get("table"), defaultTable))))
	if err != nil {
		_ = db.Close() // it has no connections yet
		return nil, err
	}
	return s, nil
}

func configOf(ctx context.Context, dsn *url.URL) (*mysql.Config, error) {
	dsn, err := withoutAliases(dsn)
	if err != nil {
		return nil, err
	}
	mode, err := parseParameters(dsn)
	if err != nil {
		return nil, err
	}
	allowed, forbidden, err := parseCleartext(dsn)
	if err != nil {
		return nil, err
	}
	socket, host := dsn.Query().Get("socket"), dsn.Hostname()
	config := mysql.NewConfig()
	config.Net, config.Addr = "tcp", address(dsn)
	config.DBName = strings.Trim(dsn.Path, "/")
	switch {
	case socket != "" && config.DBName != "" && host == "localhost": // other clients require this placeholder
		config.Net, config.Addr = "unix", socket
	case (config.Addr == "") == (socket == "") || config.DBName == "" || strings.Contains(dsn.Host, ","):
		return nil, fmt.Errorf("%w: a mysql DSN has the form mysql://user:password@host:port/database, with one host, or "+
			"mysql://user@/database?socket=/run/mysqld/mysqld.sock", quorum.ErrInvalidOption)
	case isRDSProxy(host):
		return nil, unsupported("RDS Proxy does not support ROW_COUNT() in a query with several statements, which confirms each write; %s", proxyRemedy)
	case socket != "":
		config.Net, config.Addr = "unix", socket
	}
	tlsConfig, err := kvstore.TLSConfig(ctx, dsn)
	if err != nil {
		return nil, err
	}
	config.MultiStatements, config.Logger = true, &mysql.NopLogger{}
	secure := func(c *mysql.Config) {
		files := tlsConfig()
		mode := mode.with(files)
		c.TLS, c.AllowFallbackToPlaintext = mode.apply(files, host), mode == tlsPreferred
		verified := socket != "" || mode == tlsVerifyCA || mode == tlsVerifyName
		c.AllowCleartextPasswords = (verified && !forbidden) || (mode == tlsUnverified && allowed)
	}
	secure(config)
	user := kvstore.Credentials(ctx, dsn)
	return config, config.Apply(
		mysql.AddParam("autocommit", "1"),
		mysql.AddParam("lock_wait_timeout", lockWait),
		mysql.AddParam("innodb_lock_wait_timeout", lockWait),
		mysql.AddParam("time_zone", utc),
		mysql.BeforeConnect(func(_ context.Context, c *mysql.Config) error {
			current := user()
			c.User = current.Username()
			c.Passwd, _ = current.Password()
			secure(c)
			return nil
		}),
	)
}

// isRDSProxy reports whether host is an endpoint of Amazon RDS Proxy, such as
// name.proxy-abc123.us-east-1.rds.amazonaws.com.
func isRDSProxy(host string) bool {
	host = strings.ToLower(host)
	return strings.Contains(host, ".proxy-") && strings.Contains(host, ".rds.") && strings.Contains(host, ".amazonaws.com")
}
