// Package replica gives the Redis store one constant of the engine.
package replica

import "github.com/quorumlock/quorum/internal/engine/replica"

const RecordKey = replica.RecordKey
