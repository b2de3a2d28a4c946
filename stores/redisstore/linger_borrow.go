package redisstore

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// loan is a go-redis hook on a client that the store owns. It protects the client's other requests
// while the fast handover borrows a connection from the pool; see line.
type loan struct {
	store    *Store
	returned atomic.Pointer[chan struct{}] // closed when the latest borrowed connection is returned, and nil afterward
}

// borrowerKey marks the context of the requests on a borrowed connection.
type borrowerKey struct{}

// during calls use, which blocks a pooled connection, and marks that connection as borrowed meanwhile.
func (l *loan) during(ctx context.Context, use func(context.Context)) {
	b := &l.store.single.batcher
	returned, closings := make(chan struct{}), b.closings.Load()
	l.returned.Store(&returned)
	defer close(returned)
	defer l.returned.CompareAndSwap(&returned, nil)
	use(context.WithValue(ctx, borrowerKey{}, true))
	if b.closings.Load() != closings {
		// The idle connections were closed while this one was in use, so it may still lead to a former primary.
		b.discardIdleConnections(ctx)
	}
}

// send calls attempt. If the server rejects a new connection while another is borrowed, send retries
// once the borrowed one is returned. That is safe, because the server did not execute the first attempt.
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

// isHandshake reports whether a command initializes a connection. Such a command is not retried,
// because send retries the request that needed the connection.
func isHandshake(cmd redis.Cmder) bool {
	name := cmd.Name()
	return name == "hello" || name == "auth"
}
