package driver

import (
	"context"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

type abortKey struct{}

// Abortable returns a context whose end also cancels the calls that [Forward] makes to the members of a nested set. They
// otherwise continue until their timeouts, so that the retry of a release, for example, would outlive a shutdown. This is
// a context value because the request reaches Forward through the public Store interface and any wrappers.
func Abortable(ctx context.Context) context.Context { return context.WithValue(ctx, abortKey{}, ctx) }

// abortableTransport cancels its blocking calls when abort is done.
type abortableTransport struct {
	Transport
	abort context.Context
}

func (t abortableTransport) Send(ctx context.Context, store int, r core.Request) Reply {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.abort, cancel)() // ends immediately
	return t.Transport.Send(ctx, store, r)
}
