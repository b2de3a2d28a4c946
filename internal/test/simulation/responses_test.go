package simulation

import (
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// recording keeps what clients have received, in the order of arrival. Its methods may be called
// with any lock held.
type recording[T any] struct {
	mu  sync.Mutex
	all []T
}

func (r *recording[T]) add(one T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, one)
}

// filter returns the entries that match. The function must not take a lock.
func (r *recording[T]) filter(match func(T) bool) (found []T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.all {
		if match(one) {
			found = append(found, one)
		}
	}
	return found
}

// response is the outcome of a request for a new vote.
type response struct {
	sent, at time.Duration
	process  *process
	key      string
	outcome  quorum.Outcome
}

// responses records the responses that clients have received.
type responses struct{ recording[response] }

// contended reports whether a request of k in s met another vote.
func (r *responses) contended(k *call, s span) bool {
	pool := k.client.sim.pool
	return len(r.filter(func(one response) bool {
		ofCall := one.process == k.client.process && pool(one.key) == pool(k.key) && s.overlaps(span{one.sent, one.at})
		return ofCall && one.outcome == quorum.OutcomeContended
	})) > 0
}
