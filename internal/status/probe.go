package status

import "context"

type withoutProbeKey struct{}

// WithoutProbe returns a context in which Locker.Inspect only reads. It is for callers that need
// only the holders of a key, or that run with every lock and must not double its writes.
func WithoutProbe(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutProbeKey{}, true)
}

// Probes reports whether an inspection in ctx tests that the stores accept writes.
func Probes(ctx context.Context) bool { return ctx.Value(withoutProbeKey{}) == nil }
