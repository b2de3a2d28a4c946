package core

import "time"

// The defaults of the options of package quorum. Package config, the CLI and the simulators use
// them too, so that they agree with a Locker that has no options.
const (
	DefaultTTL          = 15 * time.Second
	DefaultMaxTTL       = time.Minute
	DefaultOrder        = QuorumAtOnce
	DefaultBackoffMin   = 10 * time.Millisecond
	DefaultBackoffMax   = time.Second
	DefaultReleaseLimit = 5 * time.Second
	DefaultInFlight     = 256
	DefaultDriftRate    = 0.01

	// MaxDefaultCallLimit is the upper bound of [DefaultCallLimit].
	MaxDefaultCallLimit = time.Second
)

// DefaultCallLimit returns a call timeout that allows n sequential calls within the given time.
func DefaultCallLimit(within time.Duration, n int) time.Duration {
	return min(within/time.Duration(n+1), MaxDefaultCallLimit)
}

// DefaultRenewEvery returns the default renewal interval of a lease.
func DefaultRenewEvery(ttl time.Duration) time.Duration { return ttl / 3 }

// DefaultMargin returns the part of a lease that is reserved for stopping the holder's work.
func DefaultMargin(ttl time.Duration) time.Duration { return ttl / 5 }

// DefaultDriftFixed returns the fixed drift allowance for a value of runtime.GOOS. It covers one
// step of the system's monotonic clock, which is up to 15.6 ms on Windows.
func DefaultDriftFixed(goos string) time.Duration {
	if goos == "windows" {
		return 18 * time.Millisecond
	}
	return 2 * time.Millisecond
}
