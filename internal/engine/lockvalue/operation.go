package lockvalue

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// This file performs the I/O of one read or write of a lock value. Package register decides what to send, and
// [Operation.Run] sends it and enforces the time limit. For example, a lease's first write reads stores A, B and C,
// sends each a compare-and-swap, and returns once two have the new value. The request to the third continues in the
// background.

// Errors of an [Operation].
var (
	ErrNoQuorum  = errors.New("too few stores with complete values are available")
	ErrOvertaken = errors.New("a later holder has already accessed the value")
	// ErrIncomplete is the state of a store that may lack values.
	ErrIncomplete = errors.New("its values have not been restored yet")
)

// Operation is one read or write of a value: a run of a [register.Register] on a set of servers.
type Operation struct {
	Register   *register.Register
	Servers    []Server
	Request    core.Request  // the Key, MaxTTL, Set and Limit of every request
	Limit      time.Duration // of the whole operation
	Clock      clock.Clock
	Worker     *Worker // restores the stores that prove to be incomplete
	Stragglers *fanout.Stragglers

	// Run sets the following fields.
	Results    []Result // each server's latest response
	Incomplete bool     // some store may lack values
}

// Result is a server's response. It is zero if none has arrived.
type Result struct {
	Outcome core.Outcome
	Err     error
	Took    time.Duration

	pending bool          // a call is in flight
	sent    clock.Instant // when that call was sent
}

// Run drives the register. The protocol requires it to finish well within MaxTTL; otherwise it
// could count an acknowledgment from a store that has since lost the write and recovered.
func (u *Operation) Run(ctx context.Context) error {
	now := u.Clock.Now
	limit := min(u.Limit, u.Request.MaxTTL/2)
	u.Results = make([]Result, len(u.Servers))
	end := now().Add(limit)
	timer := time.NewTimer(limit)
	defer timer.Stop()
	calls, group := u.Stragglers.Begin(context.WithoutCancel(ctx)) // client libraries may close the connection of a canceled call
	defer group.Leave()
	// The wait for a raise ends before the operation does, so that the caller learns that the store is
	// incomplete and can restore it.
	running, stop := context.WithTimeout(calls, limit*3/4)
	defer stop()
	replies := make(chan fanout.Reply[register.Response], len(u.Servers))
	for u.Register.Stage() == register.Active {
		for _, c := range u.Register.Calls() {
			u.Results[c.Store].pending, u.Results[c.Store].sent = true, now()
			done := u.Worker.Track()
			group.Go(func() { // ends with the response, the timeout or Close
				ctx, cancel := context.WithTimeout(calls, limit)
				defer cancel()
				reply := fanout.Try(ctx, u.Servers[c.Store], func(ctx context.Context, s Server) (register.Response, error) {
					a, err := swapValue(ctx, s, u.Request, c.Old, c.Put)
					if err == nil && !a.Complete && u.awaitRaise(running, calls, s) {
						a, err = swapValue(ctx, s, u.Request, c.Old, c.Put)
					}
					// The register would repeat the call too, but it is usually done before a slow store responds.
					if missedWrite := err == nil && a.Compare(c.Old.Version) < 0; missedWrite {
						return swapValue(ctx, s, u.Request, a.Value, c.Put)
					}
					return a, err
				})
				done(reply.Err == nil && !reply.Value.Complete)
				reply.Store = c.Store
				replies <- reply
			})
		}
		if !u.Register.Waiting() {
			return ErrNoQuorum
		}
		select {
		case a := <-replies:
			if now() > end { // the process was paused
				return ErrNoQuorum
			}
			u.onReply(a)
		case <-timer.C:
			return ErrNoQuorum
		case <-ctx.Done():
			u.failOverdue(now())
			return ErrNoQuorum
		}
	}
	if u.Register.Stage() == register.Overtaken {
		return ErrOvertaken
	}
	u.settleExpiry(ctx, calls, group, limit-end.Sub(now()))
	return nil
}

// awaitRaise waits for an incomplete server if a membership change is raising it, and reports
// whether it has become complete. [Set.KeepComplete] needs three requests from the raise until it
// has marked the server as complete again, and it raises all servers at the same time.
func (u *Operation) awaitRaise(ctx, calls context.Context, s Server) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*u.Request.Limit)
	defer cancel()
	return awaitComplete(ctx, calls, NewStore(s, u.Request, 0), u.Request.MaxTTL/2) && ctx.Err() == nil
}

// failOverdue records a timeout for the calls that have exceeded the limit of a request, so that the
// caller can distinguish hung servers from those that it did not wait for.
func (u *Operation) failOverdue(now clock.Instant) {
	for i, r := range u.Results {
		if took := now.Sub(r.sent); r.pending && took >= u.Request.Limit {
			u.Results[i] = Result{Outcome: core.Unknown, Err: fanout.CallTimeout(u.Request.Limit, false, nil), Took: took}
		}
	}
}

func (u *Operation) onReply(r fanout.Reply[register.Response]) {
	u.Results[r.Store] = Result{Outcome: u.Servers[r.Store].Outcome(r.Err), Err: r.Err, Took: r.Took}
	if r.Err != nil {
		u.Register.Fail(r.Store)
		return
	}
	if !r.Value.Complete {
		u.Incomplete = true
		u.Results[r.Store] = Result{Outcome: core.Quarantined, Err: ErrIncomplete, Took: r.Took}
	}
	u.Register.OnResponse(r.Store, r.Value)
}
