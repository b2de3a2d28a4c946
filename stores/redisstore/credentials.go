package redisstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
)

// credentialFields are the parts of a DSN that can be rotated. An ACL user selects no data.
var credentialFields = credentials.Fields{
	User: true, Parameters: []string{"password_file", "sentinel_username", "sentinel_password", "cacert", "cert", "key"},
}

// login provides the current credentials of a DSN to each new connection, so that they can be
// rotated while a lock is held.
type login struct {
	source *credentials.Source
	files  *tlsfiles.Files // nil without TLS
}

// get returns the user and the password for the server that holds the locks.
func (l login) get(context.Context) (user, password string, err error) {
	dsn := l.source.DSN()
	user, file := dsn.User.Username(), dsn.Query().Get("password_file")
	password, _ = dsn.User.Password()
	switch {
	case file == "":
		return user, passwordFor(user, password), nil
	case password != "":
		return "", "", errors.New("the DSN has both a password and password_file; remove one")
	}
	if password, err = credentials.ReadFile(file, "password"); err != nil {
		return "", "", fmt.Errorf("password_file: %w", err)
	}
	return user, password, nil
}

// userOnly reports whether the DSN has the form redis://word@host. redis-cli reads that word
// as a password, whereas go-redis and this package read it as a user.
func (l login) userOnly() bool {
	dsn := l.source.DSN()
	password, _ := dsn.User.Password()
	return dsn.User.Username() != "" && password == "" && dsn.Query().Get("password_file") == ""
}

// passwordFor returns a placeholder for a user without a password, who may log in with any.
// Otherwise go-redis would skip authentication and act as the default user.
func passwordFor(user, password string) string {
	if user != "" && password == "" {
		return "none"
	}
	return password
}

// sentinelHook returns the OnConnect hook of a Sentinel deployment. go-redis has no credentials
// provider for the Sentinels, and calls this hook for the primary as well. The hook also sets the
// client name, which go-redis would send before the authentication.
func (l login) sentinelHook(clientName string) func(context.Context, *redis.Conn) error {
	return func(ctx context.Context, conn *redis.Conn) error {
		query := l.source.DSN().Query()
		user, password := query.Get("sentinel_username"), query.Get("sentinel_password")
		if user+password != "" && !describesFailoverClient(conn) {
			// A Sentinel that does not require a password yet rejects AUTH without a user.
			if err := conn.AuthACL(ctx, cmp.Or(user, "default"), passwordFor(user, password)).Err(); err != nil {
				return err
			}
		}
		if clientName == "" {
			return nil
		}
		return conn.ClientSetName(ctx, clientName).Err()
	}
}

// dialer returns a dialer that adds the current certificates to settings, which is nil without TLS.
func (l login) dialer(timeout time.Duration, settings *tls.Config) dialer {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		current := settings.Clone()
		if current != nil {
			files := l.files.Config()
			current.RootCAs, current.GetClientCertificate = files.RootCAs, files.GetClientCertificate
		}
		return redis.NewDialer(&redis.Options{DialTimeout: timeout, TLSConfig: current})(ctx, network, addr)
	}
}

// loginHook applies a [credentials.Pause] to the handshakes with one server. go-redis logs in with HELLO, and
// tries AUTH if the server rejects that for any reason.
type loginHook struct {
	commandHook
	pause credentials.Pause
}

func (h *loginHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		isHello, isAuth := cmd.Name() == "hello", cmd.Name() == "auth"
		if isHello {
			if rejection := h.pause.Begin(fmt.Sprintf("%q", cmd.Args())); rejection != nil {
				return errors.New(rejection.Error()) // after a redis.Error, go-redis would try AUTH
			}
		}
		err := next(ctx, cmd)
		authFollows := err != nil && responded(err) && !atConnectionLimit(err)
		if isAuth || (isHello && !authFollows) {
			h.pause.End(err, redis.HasErrorPrefix(err, "WRONGPASS"))
		}
		return err
	}
}
