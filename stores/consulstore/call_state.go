package consulstore

import (
	"context"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Reading a lock before each write costs a round trip, so a call starts from a snapshot that the client already has, if
// there is one. Such a snapshot may be out of date, in which case the transaction fails and the call falls back to a
// read. For example, a release starts from the state that its acquisition left. If a takeover has removed the vote since,
// the transaction fails, and the call reads the lock and reports the takeover.

// callState says where the snapshot of a call's next decision came from, and whether a release is a handover.
// A call can begin in any state, and then moves only in the direction of these arrows:
//
//	stateRememberedHandover -> stateRemembered -> stateRead
//	stateReadHandover, statePredicted, stateTakingOver -> stateRead
type callState uint8

const (
	// stateRead means that this call has read the snapshot. A failed transaction then proves a concurrent
	// write, so the call backs off.
	stateRead callState = iota
	// stateRemembered is a release on the snapshot that an earlier transaction of the owner left.
	stateRemembered
	// statePredicted is an acquisition on the snapshot in call.predicted; see predict.go.
	statePredicted
	// stateTakingOver is an acquisition on the snapshot from the previous holder's handover; see handover.go.
	stateTakingOver
	// stateReadHandover is like stateRead, for a release that also writes the queue.
	stateReadHandover
	// stateRememberedHandover is like stateRemembered, for a release that also writes the queue.
	stateRememberedHandover
)

func (s callState) wasRead() bool   { return s == stateRead || s == stateReadHandover }
func (s callState) handsOver() bool { return s == stateReadHandover || s == stateRememberedHandover }

// fallBack changes the state after a decision that could not be written. A handover has probably failed only because
// of the queue, so it becomes an ordinary release on the same snapshot. Any other call must read.
func (c *call) fallBack() (mustRead bool) {
	mustRead = !c.state.handsOver()
	if c.state == stateRememberedHandover {
		c.state = stateRemembered
	} else {
		c.state = stateRead
	}
	return mustRead
}

// becomeRead changes the state when a transaction has returned a snapshot. That includes the transaction's own
// write, so it cannot confirm a prediction.
func (c *call) becomeRead() { c.state, c.predicted = stateRead, nil }

// firstState returns the state in which a call begins, and its snapshot. That is nil exactly for stateRead.
func (c *call) firstState(ctx context.Context, key string) (callState, *snapshot) {
	if snap := c.afterRelease; snap != nil {
		c.afterRelease = nil
		return stateRemembered, snap
	}
	switch c.Verb {
	case request.Release:
		return c.firstStateOfRelease(ctx, key)
	case request.Acquire:
		if snap := c.handedOver(key); snap != nil {
			return stateTakingOver, snap
		}
		if c.predicted = c.predict(key); c.adoptPrediction(key) {
			return statePredicted, &c.predicted.snapshot
		}
	}
	return stateRead, nil
}

func (c *call) firstStateOfRelease(ctx context.Context, key string) (callState, *snapshot) {
	own, known := c.ownVote(key, c.Request.Owner)
	if !known || c.Request.Entomb {
		return stateRead, nil
	}
	if hasWaited := own.snap.queue.Has(core.ID(c.Request.Owner.ID)); !hasWaited {
		return stateRemembered, own.snap
	}
	if c.knowsQueue(own) {
		return stateRememberedHandover, own.snap
	}
	if snap := c.readForHandover(ctx, key); snap != nil {
		return stateReadHandover, snap
	}
	return stateRemembered, own.snap
}
