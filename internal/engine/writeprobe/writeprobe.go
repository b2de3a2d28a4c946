// Package writeprobe identifies and controls the acquisition with which Inspect tests a store.
package writeprobe

import "context"

// Key is the key that the write probe acquires. It is the same for all clients, so that a store
// keeps at most one counter for it. The suffix hides it from quorum list.
//
// If a store can grant this key while it must reject others, it checks for that condition first.
const Key = "#write-probe#slots"

type skipKey struct{}

// Skip returns a context in which Locker.Inspect only reads. It is for callers that need
// only the holders of a key, or that run with every lock and must not double its writes.
func Skip(ctx context.Context) context.Context {
	return context.WithValue(ctx, skipKey{}, true)
}

// Enabled reports whether an inspection in ctx tests that the stores accept writes.
func Enabled(ctx context.Context) bool { return ctx.Value(skipKey{}) == nil }
