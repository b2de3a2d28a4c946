package kubestore

import (
	"maps"
	"sync"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// observations records the Leases that this client has read, and when it first saw each vote.
//
// A client may expire a vote only by its own clock, because API servers have separate clocks and
// the timestamps in a Lease come from the holder. A vote has expired if this client still reads
// the same beat a full TTL after first seeing it, by a clock that includes system suspend. The
// holder counts from before it sent its request, and this client from after it read the result, so
// expiry is never early as long as both clocks run at about the same rate.
//
// Two reads suffice, because a beat that is the same in both cannot have changed in between.
//
// For example, a client reads a vote with a TTL of 15 s. Its beat, a random value that each renewal replaces, is "x".
// If the beat is still "x" 15 s later, the holder has not renewed, and the client may take the lock.
type observations struct {
	mu      sync.Mutex
	leases  map[string]*observation
	pruneAt int // the size at which old entries are removed
}

// observation is what this client knows of one Lease.
type observation struct {
	position   modelstore.Position      // of the newest read
	knownSince map[string]clock.Instant // when each beat of that read was first seen
	longest    time.Duration            // the longest TTL of those beats
	used       clock.Instant
	own        *snapshot // the state after this client wrote its vote, or nil
}

// read records a read of a Lease; now must be taken after the response arrived. It returns the
// remaining time of each entry in all, which is not positive if the entry has expired.
func (o *observations) read(lease string, at modelstore.Position, all []expiring, now clock.Instant) []time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(all) == 0 && o.leases[lease] == nil {
		return nil
	}
	return o.of(lease, now).note(at, all, now)
}

// wrote records a write of a Lease. New beats count from before the request was sent, because a
// holder must not start its TTL any later. own is cached for the owner's next request.
func (o *observations) wrote(lease string, at modelstore.Position, all []expiring, sent clock.Instant, own *snapshot) {
	o.mu.Lock()
	defer o.mu.Unlock()
	of := o.of(lease, sent)
	of.note(at, all, sent)
	of.own = own
}

// note records when each beat was first seen. It does not record a response that a newer one has
// overtaken, which would contain obsolete beats and lack new ones.
func (o *observation) note(at modelstore.Position, all []expiring, now clock.Instant) []time.Duration {
	known := make(map[string]clock.Instant, len(all))
	left := make([]time.Duration, len(all))
	longest := time.Duration(0)
	for i, e := range all {
		since, ok := o.knownSince[e.Beat]
		if !ok {
			since = now
		}
		known[e.Beat] = since
		longest = max(longest, duration(e.TTL))
		left[i] = duration(e.TTL) - now.Sub(since)
	}
	if !at.Before(o.position) {
		o.position = at
		o.knownSince = known
		o.longest = longest
	}
	return left
}

// keepUnused is how long an observation is kept beyond its TTLs.
const keepUnused = time.Minute

// of returns the observation of a Lease, creating it if necessary. Observations that have not been
// used since all their entries expired may be dropped. The client then restarts its countdown,
// which delays it by one TTL.
func (o *observations) of(lease string, now clock.Instant) *observation {
	of := o.leases[lease]
	if of == nil {
		if len(o.leases) >= max(o.pruneAt, 256) {
			maps.DeleteFunc(o.leases, func(_ string, old *observation) bool { return now.Sub(old.used) > 2*old.longest+keepUnused })
			o.pruneAt = 2 * len(o.leases)
		}
		if o.leases == nil {
			o.leases = map[string]*observation{}
		}
		of = &observation{}
		o.leases[lease] = of
	}
	of.used = now
	return of
}

// newestPosition returns the furthest position at which a Lease was read.
func (o *observations) newestPosition(lease string) modelstore.Position {
	o.mu.Lock()
	defer o.mu.Unlock()
	if of := o.leases[lease]; of != nil {
		return of.position
	}
	return modelstore.Position{}
}

// own returns the state of a Lease after this client wrote its vote, or nil.
func (o *observations) own(lease string) *snapshot {
	o.mu.Lock()
	defer o.mu.Unlock()
	if of := o.leases[lease]; of != nil {
		return of.own
	}
	return nil
}
