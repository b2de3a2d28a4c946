package redisstore

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// loan keeps a borrowed connection from harming the other requests of a client that the store owns; see line.
// It is a hook of that client.
type loan struct {
	store    *Store
	returned atomic.Pointer[chan struct{}] // closed when the latest borrowed connection is back; nil if it is
}

// borrowerKey marks the context of the requests on a borrowed connection.
type borrowerKey struct{}

// during calls use, which blocks a connection of the pool.
func (l *loan) during(ctx context.Context, use func(context.Context)) {
	b := &l.store.single.batcher
	returned, closings := make(chan struct{}), b.closings.Load()
	l.returned.Store(&returned)
	defer close(returned)
	defer l.returned.CompareAndSwap(&returned, nil)
	use(context.WithValue(ctx, borrowerKey{}, true))
	if b.closings.Load() != closings {
		// The pool was emptied without this connection, which may lead to a former primary.
		b.discardIdleConnections(ctx)
	}
}

// send sends a request. If the server refused a new connection for it while another was borrowed, it
// sends the request again once that one is back. The server has then not seen the first attempt.
func (l *loan) send(ctx context.Context, attempt func() error) error {
	returned := l.returned.Load()
	err := attempt()
	refused := err != nil && (atConnectionLimit(err) || redis.HasErrorPrefix(err, "WRONGPASS"))
	returned = cmp.Or(returned, l.returned.Load())
	if !refused || returned == nil || ctx.Value(borrowerKey{}) != nil {
		return err
	}
	select {
	case <-*returned:
		return attempt()
	case <-ctx.Done():
		return err
	}
}

func (l *loan) DialHook(next redis.DialHook) redis.DialHook { return next }

func (l *loan) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if isHandshake(cmd) {
			return next(ctx, cmd)
		}
		return l.send(ctx, func() error { return next(ctx, cmd) })
	}
}

func (l *loan) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if len(cmds) == 0 || isHandshake(cmds[0]) {
			return next(ctx, cmds)
		}
		return l.send(ctx, func() error { return next(ctx, cmds) })
	}
}

// isHandshake reports whether a command opens a connection. The request that needs the connection is repeated instead.
func isHandshake(cmd redis.Cmder) bool {
	name := cmd.Name()
	return name == "hello" || name == "auth"
}
