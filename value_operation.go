package quorum

import (
	"context"
	"math/rand/v2"

	"github.com/quorumlock/quorum/internal/core/register"
	"github.com/quorumlock/quorum/internal/engine/replica"
)

// newValueOperation returns an operation that reads the value of key and, given a lease, writes the
// result of edit.
func (b *backend) newValueOperation(key string, writer *Lease, edit func(string) string) *replica.Operation {
	return b.newEntryOperation(key, writer, func(found register.Value) register.Value { return replica.Replace(found, edit(found.Text)) })
}

// newEntryOperation is like newValueOperation, but edit also decides how long the stores keep the value.
func (b *backend) newEntryOperation(key string, writer *Lease, edit func(register.Value) register.Value) *replica.Operation {
	machine := register.New(len(b.servers), b.set.shape.IsQuorum, writer.Token(), rand.Uint32(), edit)
	if writer != nil {
		machine.StartAfter(writer.lastWrite.Load())
	}
	// During a change of MaxTTL, other clients may quarantine a store for only the lower value.
	limit := min(b.locker.defaults.releaseLimit, b.ttlLimit()/2)
	return &replica.Operation{
		Servers: b.servers, Request: toCore(b.request(key)), Limit: limit, Clock: b.locker.defaults.clock, Worker: b.values,
		Register: machine, Stragglers: &b.locker.stragglers,
	}
}

// freeValue lets the stores drop the entry of an empty value. It does so only once every store has that
// value, because an older one would otherwise outlast it. After a failure, the entry merely stays.
func (l *Lease) freeValue(ctx context.Context) {
	limit := l.valueLimiter()
	if _, err := limit.Enter(ctx, 0, nil); err != nil {
		return
	}
	defer limit.Leave()
	b := l.locker.backend()
	for _, edit := range []func(register.Value) register.Value{replica.Keep, replica.Free} {
		if l.Err() != nil {
			return
		}
		u := b.newEntryOperation(l.Key(), l, edit)
		reachedAll := u.RunEverywhere(ctx)
		l.recordWrite(u.Register.Seq())
		if !reachedAll {
			return
		}
	}
}
