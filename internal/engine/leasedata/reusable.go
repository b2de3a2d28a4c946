package leasedata

import "context"

type reusableKey struct{}

// Reusable returns a context whose leases are marshaled without [Lease.Transfer], the extra lock that lets only one
// process resume them. Marshal then also works during an outage. It is for the handles of the CLI: only the process that
// marshals one continues its lease, and any other resumes it only to release it. This is a context value because Acquire
// has no public option for it.
func Reusable(ctx context.Context) context.Context {
	return context.WithValue(ctx, reusableKey{}, true)
}

// IsReusable reports whether ctx derives from the result of [Reusable].
func IsReusable(ctx context.Context) bool { return ctx.Value(reusableKey{}) != nil }
