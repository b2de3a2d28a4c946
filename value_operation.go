package quorum

import (
	"math/rand/v2"

	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// newValueOperation returns an operation that reads the value of key and, given a lease, writes the
// result of edit.
func (b *backend) newValueOperation(op, key string, writer *Lease, edit func(string) string) *lockvalue.Operation {
	machine := register.New(len(b.servers), b.set.shape.IsQuorum, writer.Token(), rand.Uint32(), func(found register.Value) register.Value {
		return lockvalue.Replace(found, edit(found.Text), op == opSetValue)
	})
	if writer != nil {
		machine.StartAfter(writer.lastWrite.Load())
		if last := writer.lastValue.Load(); last != nil && op == opSetValue { // the other edits depend on what they find
			machine.SkipRead(*last)
		}
	}
	// During a change of MaxTTL, other clients may quarantine a store for only the lower value.
	limit := min(b.locker.defaults.releaseLimit, b.ttlLimit()/2)
	return &lockvalue.Operation{
		Servers: b.verifiedServers(), Request: toCore(b.request(key)), Limit: limit, Clock: b.locker.defaults.clock, Worker: b.values,
		Register: machine, Stragglers: &b.locker.stragglers,
	}
}
