package batch

import (
	"context"
	"sync"
)

type connectedKey struct{}

// Connected reports that the batch of a [Lane] that has the context ctx is about to reach the server. It
// has no effect on other contexts.
func Connected(ctx context.Context) {
	if report, ok := ctx.Value(connectedKey{}).(func()); ok {
		report()
	}
}

// watchConnection lets [Connected] close f.connected. A single call needs no such signal, because Send
// has its context and returns in time.
func (f *flight[Q, R]) watchConnection() {
	if len(f.calls) > 1 {
		connected := make(chan struct{})
		f.connected = connected
		f.ctx = context.WithValue(f.ctx, connectedKey{}, sync.OnceFunc(func() { close(connected) }))
	}
}
