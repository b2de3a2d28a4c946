package batch

import "context"

type holderKey struct{}

// ForHolder marks a context as that of a renewal or a release. Its failure costs a lease or blocks a lock, so a
// driver may spend more on it than on other requests. The mark is only advice.
func ForHolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, holderKey{}, true)
}

// IsForHolder reports whether ctx has the mark of [ForHolder].
func IsForHolder(ctx context.Context) bool { return ctx.Value(holderKey{}) != nil }
