package modelstore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Races serializes one client's concurrent writes to a key on servers that offer only
// compare-and-swap. Of n concurrent read-modify-write calls, one succeeds and the rest retry, so n
// votes would take on the order of n² transactions. A call that has lost once therefore queues
// behind the client's other losing calls, and backs off randomly if it then loses to another
// client. Create a Races with [NewRaces].
type Races struct{ lanes [64]chan struct{} }

// NewRaces returns the Races of one store.
func NewRaces() *Races {
	r := &Races{}
	for i := range r.lanes {
		r.lanes[i] = make(chan struct{}, 1)
	}
	return r
}

// longestPause caps the backoff after a slow attempt.
const longestPause = 100 * time.Millisecond

// Race tracks one call's attempts to write a key. The caller must call End.
type Race struct {
	lane chan struct{} // semaphore shared by a key's calls; admits one losing call at a time
	held bool          // this call holds lane
	lost int           // number of lost attempts
}

// Begin returns the Race of a call that has not tried yet.
func (r *Races) Begin(key string) Race {
	return Race{lane: r.lanes[crc32.ChecksumIEEE([]byte(key))%uint32(len(r.lanes))]}
}

// Lost handles a write conflict. It blocks until the call should reread and retry, or returns
// ctx's error. The backoff is proportional to took, the duration of the failed write; 0 disables
// it.
func (r *Race) Lost(ctx context.Context, took time.Duration) error {
	r.lost++
	if !r.held {
		select {
		case r.lane <- struct{}{}:
			r.held = true
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if took > 0 && !delay.Sleep(ctx, rand.N(min(time.Duration(r.lost)*took, longestPause)+1)) {
		return ctx.Err()
	}
	return nil
}

// Explain adds the number of conflicts to a timeout error.
func (r *Race) Explain(err error) error {
	if r.lost > 0 && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %d conflicts with concurrent writes to the lock: %w", r.lost, err)
	}
	return err
}

// End lets the next losing call proceed.
func (r *Race) End() {
	if r.held {
		r.held = false
		<-r.lane
	}
}
