package quorum

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/core/register"
	"github.com/quorumlock/quorum/internal/engine/replica"
)

// Retention after the last write. Job histories are kept longer than other values, because there
// are fewer of them and some jobs run only once a year.
const (
	valueRetention   = 30 * 24 * time.Hour
	historyRetention = 400 * 24 * time.Hour
)

// newValueOperation returns an operation that reads the value of key and, given a lease, writes the
// result of edit.
func (b *backend) newValueOperation(key string, writer *Lease, edit func(string) string) *replica.Operation {
	retention := valueRetention
	if strings.HasSuffix(key, onceSuffix) {
		retention = historyRetention
	}
	until := time.Now().Add(retention).Unix()
	machine := register.New(len(b.servers), b.set.shape.IsQuorum, writer.Token(), rand.Uint32(), func(found register.Value) register.Value {
		return register.Value{Text: edit(found.Text), Until: until}
	})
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
