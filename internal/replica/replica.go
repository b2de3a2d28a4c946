// Package replica gives the Redis store one constant of the engine.
// Frozen: released modules import this package. See "Frozen packages" in CONTRIBUTING.md.
package replica

import "github.com/quorumlock/quorum/internal/engine/replica"

const RecordKey = replica.RecordKey
