package partition_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// scriptedCall is a call of a member's function. It ignores its context, and returns what the test sends.
type scriptedCall struct {
	ctx    context.Context
	lease  *quorum.Lease
	result chan error
}

// lossScene is a member whose function is controlled by the test.
type lossScene struct {
	*cluster
	member *process
	calls  chan *scriptedCall
	lose   func() // ends the lease of partition 0
}

func newLossScene(c *cluster, partitions int) *lossScene {
	s := &lossScene{cluster: c, calls: make(chan *scriptedCall, 100)}
	c.work = func(ctx context.Context, _ string, lease *quorum.Lease) error {
		call := &scriptedCall{ctx, lease, make(chan error, 1)}
		s.calls <- call
		select {
		case err := <-call.result:
			return err
		case <-c.t.Context().Done():
			return nil
		}
	}
	s.member = c.join(names(partitions))
	return s
}

// forEachLoss runs a test once for each way in which the stores can end the lease of a member's only partition.
func forEachLoss(t *testing.T, test func(*testing.T, *lossScene)) {
	for name, lose := range map[string]func(*lossScene){
		"outage": func(s *lossScene) {
			s.member.inject(storetest.Hang())
			time.Sleep(2 * ttl)
			s.member.inject()
		},
		"data loss": func(s *lossScene) {
			for _, server := range s.servers[:2] {
				server.(*memstore.Store).Restart(false)
			}
			time.Sleep(2 * ttl)
		},
		"Force": func(s *lossScene) {
			defer s.force().Release(s.t.Context())
			time.Sleep(2 * ttl)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *cluster) {
				s := newLossScene(c, 1)
				s.lose = func() {
					time.Sleep(time.Second) // until the lease has all its votes
					lose(s)
				}
				test(t, s)
			})
		})
	}
}

func (s *lossScene) force() *quorum.Lease {
	lease, err := s.connect().locks.Force(s.t.Context(), partition.Key("g", "0"))
	if err != nil {
		s.t.Fatal(err)
	}
	return lease
}

// next waits for a call to start.
func (s *lossScene) next(within time.Duration) *scriptedCall {
	s.t.Helper()
	select {
	case call := <-s.calls:
		return call
	case err := <-s.member.result:
		s.t.Fatalf("Run = %v, want it to continue", err)
	case <-time.After(within):
		s.t.Fatalf("no call started within %v", within)
	}
	return nil
}

// afterQuarantine is long enough for any loss to be followed by a new call.
const afterQuarantine = 3 * time.Minute

func (c *scriptedCall) wantCheckpoint(t *testing.T, want string) {
	t.Helper()
	if got, err := c.lease.Value(c.ctx); got != want || err != nil {
		t.Errorf("the checkpoint is %q, %v; want %q", got, err, want)
	}
}

func TestLostCallIsCanceledAndCannotDisturbTheNextOne(t *testing.T) {
	forEachLoss(t, func(t *testing.T, s *lossScene) {
		old := s.next(limit)
		if err := old.lease.SetValue(old.ctx, "saved"); err != nil {
			t.Fatal(err)
		}
		s.lose()
		if cause := context.Cause(old.ctx); cause == nil || errors.Is(cause, partition.ErrRevoked) {
			t.Errorf("the lost call's context has the cause %v, want a loss", cause)
		}
		current := s.next(afterQuarantine) // although the old call has not returned
		if err := old.lease.SetValue(t.Context(), "stale"); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("SetValue after the loss = %v, want ErrLost", err)
		}
		old.result <- errors.New("an error after the cancellation is ignored")
		if time.Sleep(2 * ttl); current.ctx.Err() != nil || len(s.calls) > 0 {
			t.Fatalf("the next call has the cause %v, and %d more have started", context.Cause(current.ctx), len(s.calls))
		}
		current.wantCheckpoint(t, "saved")
	})
}

func TestPartitionRestartsWhateverItsLostCallReturns(t *testing.T) {
	for name, result := range map[string]error{"nil": nil, "cancellation": context.Canceled, "own error": errors.New("write rejected")} {
		t.Run(name, func(t *testing.T) {
			forEachLoss(t, func(_ *testing.T, s *lossScene) {
				call := s.next(limit)
				context.AfterFunc(call.ctx, func() { call.result <- result })
				s.lose()
				s.next(afterQuarantine)
			})
		})
	}
}

func TestRunWaitsForALostCall(t *testing.T) {
	forEachLoss(t, func(t *testing.T, s *lossScene) {
		old := s.next(limit)
		s.lose()
		current := s.next(afterQuarantine)
		s.member.stop()
		current.result <- nil
		if time.Sleep(time.Minute); len(s.member.result) > 0 {
			t.Error("Run returned before the call that had lost its lease")
		}
		old.result <- nil
		if err := <-s.member.result; !errors.Is(err, context.Canceled) {
			t.Errorf("Run = %v, want the context's error", err)
		}
	})
}

func TestCheckpointThatRevealsForceDoesNotStopRun(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := newLossScene(c, 1)
		call, operator := s.next(limit), s.force()
		if err := operator.SetValue(t.Context(), "reset"); err != nil {
			t.Fatal(err)
		}
		err := call.lease.SetValue(t.Context(), "stale") // before the next renewal
		if !errors.Is(err, quorum.ErrLost) {
			t.Errorf("SetValue after Force = %v, want ErrLost", err)
		}
		call.result <- err
		if err := operator.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.next(ttl).wantCheckpoint(t, "reset")
	})
}

func TestForcePausesOnlyItsPartition(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := newLossScene(c, 2)
		paused, other := s.next(limit), s.next(limit)
		if paused.lease.Key() != partition.Key("g", "0") {
			paused, other = other, paused
		}
		operator := s.force()
		if time.Sleep(ttl/3 + time.Second); !errors.Is(context.Cause(paused.ctx), quorum.ErrLost) {
			t.Errorf("after the next renewal, the owner's context has the cause %v, want ErrLost", context.Cause(paused.ctx))
		}
		paused.result <- paused.ctx.Err()
		if time.Sleep(5 * time.Minute); len(s.calls) > 0 {
			t.Fatal("a call started during the pause")
		}
		if err := operator.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s.next(12 * time.Second); other.ctx.Err() != nil {
			t.Errorf("the other partition was canceled: %v", context.Cause(other.ctx))
		}
	})
}
