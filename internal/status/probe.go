package status

import "context"

// ProbeKey is the key that the write probe acquires. It is the same for all clients, so that a store
// keeps at most one counter for it. The suffix hides it from quorum list of earlier releases.
//
// If a store can grant this key while it must reject others, it checks for that condition first.
const ProbeKey = "#write-probe#slots"

type withoutProbeKey struct{}

// WithoutProbe returns a context in which Locker.Inspect only reads. It is for callers that need
// only the holders of a key, or that run with every lock and must not double its writes.
func WithoutProbe(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutProbeKey{}, true)
}

// Probes reports whether an inspection in ctx tests that the stores accept writes.
func Probes(ctx context.Context) bool { return ctx.Value(withoutProbeKey{}) == nil }
