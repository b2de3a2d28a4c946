// Package fanout gives the CLI's tests the engine's errors for calls without a response.
// Frozen: released modules import this package. See "Frozen packages" in CONTRIBUTING.md.
package fanout

import "github.com/quorumlock/quorum/internal/engine/fanout"

type TimeoutError = fanout.TimeoutError

var CallTimeout, ErrPending, ErrAbandoned = fanout.CallTimeout, fanout.ErrPending, fanout.ErrAbandoned
