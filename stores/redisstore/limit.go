package redisstore

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/storekit/neterror"
)

// errConnectionLimit is the error of a request that was not sent, because the server rejected the
// new connection.
var errConnectionLimit = errors.New("the server has reached its connection limit; increase maxclients or close other connections")

// limitHook makes a handshake fail at the server's connection limit. Otherwise go-redis takes the
// rejection for that of a server without HELLO, and sends the request on the closed connection.
type limitHook struct{ commandHook }

func (limitHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if err != nil && cmd.Name() == "hello" && redis.IsMaxClientsError(err) {
			return errConnectionLimit
		}
		return err
	}
}

func atConnectionLimit(err error) bool {
	return errors.Is(err, errConnectionLimit) || redis.IsMaxClientsError(err)
}

// maxHeadroom is the number of free connections that suffices however high the server's limit is.
const maxHeadroom = 32

// nearConnectionLimit reports whether the clients section of INFO shows that less than a quarter of
// the connections are free. The fast handover leaves those to renewals, releases and the application.
func nearConnectionLimit(clients string) bool {
	limit := infoNumber(clients, "maxclients")
	return limit > 0 && limit-infoNumber(clients, "connected_clients") < min(limit/4, maxHeadroom)
}

// explainDisconnect names the connection limit as a possible cause. The server's own message is lost
// with TLS, and with a client that has no limitHook.
func explainDisconnect(err error) error {
	closed := isDisconnect(err) || errors.Is(err, syscall.EPIPE)
	if !closed || errors.As(err, new(*neterror.TLSError)) {
		return err
	}
	return fmt.Errorf("the server closed the connection; it may have restarted or reached maxclients: %w", err)
}
