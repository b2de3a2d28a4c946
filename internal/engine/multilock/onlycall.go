package multilock

import "context"

// This file lets the CLI tell Locker.AcquireAll that the process exits if the call fails. It uses a context value because
// AcquireAll is public, and no user needs such an option.
//
// A failed AcquireAll leaves the key of a crashed holder to expire again, so that the next holder still learns of the
// crash. The Locker remembers that, and releases the key the second time. A cron job has a new Locker in every run, and
// would keep the key blocked forever. With OnlyCall, the key is released the first time.

type onlyCallKey struct{}

// OnlyCall returns a context for the only call of AcquireAll that a process makes.
func OnlyCall(ctx context.Context) context.Context {
	return context.WithValue(ctx, onlyCallKey{}, true)
}

// IsOnlyCall reports whether ctx derives from the result of [OnlyCall].
func IsOnlyCall(ctx context.Context) bool { return ctx.Value(onlyCallKey{}) != nil }
