// Package fanout gives the CLI's tests the engine's errors for calls without a response.
package fanout

import "github.com/quorumlock/quorum/internal/engine/fanout"

type TimeoutError = fanout.TimeoutError

var CallTimeout, ErrPending, ErrAbandoned = fanout.CallTimeout, fanout.ErrPending, fanout.ErrAbandoned
