package acceptance

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Inspectable is a store that implements [quorum.Inspector].
type Inspectable interface {
	quorum.Store
	quorum.Inspector
}

// InspectWaiters tests that Inspect reports a key's waiters and the owner that was evicted by force.
// queued returns the request of a new owner that waits for that key with the given ticket.
func InspectWaiters(t *testing.T, s Inspectable, queued func(ticket int64) quorum.Request) {
	holder, force := queued(1), queued(4)
	MustAcquire(t, s, holder)
	for _, waiter := range []quorum.Request{queued(3), queued(2)} {
		_, err := s.Acquire(t.Context(), waiter)
		WantOutcome(t, err, quorum.OutcomeContended)
	}
	force.Kind, force.Wait = quorum.KindForce, quorum.WaitNone
	force.Label = "the operator"
	MustAcquire(t, s, force)
	state, err := s.Inspect(t.Context(), force)
	if err != nil || state.Waiting != 2 || !state.WaitingSince.Equal(time.UnixMicro(2)) || state.Forced[holder.Owner.Digest()] != force.Label {
		t.Errorf("Inspect = %+v, %v", state, err)
	}
}
