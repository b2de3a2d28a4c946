//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// serve handles requests until the lock is released or n.end cancels ctx.
func (n *renewer) serve(ctx context.Context, requests *handle.Listener, signals <-chan os.Signal) {
	for _, lease := range n.leases {
		context.AfterFunc(lease.Context(), func() { n.end(n.lossError(lease, context.Cause(lease.Context()))) })
	}
	for {
		select {
		case <-ctx.Done():
			n.abandon(context.Cause(ctx), requests)
			return
		case sig := <-signals:
			n.end(stoppedError(n.key, "the process that renews it has died (%v)", sig))
		case request := <-requests.Incoming:
			request.Send(handle.Reply{ResultWithin: 2*n.ttl + handle.ReplyLimit(n.handle, n.session.CallLimit)}) // a release has two steps
			if !request.Release {
				n.tasks.Go(func() { request.Reply(n.check(ctx)) }) // ends with ctx at the latest
				continue
			}
			n.end(stoppedError(n.key, "it is being released"))
			err := n.release(context.WithoutCancel(ctx))
			requests.Close() // a repeated release must not wait for this process
			request.Reply(err)
			return
		}
	}
}

// stoppedError explains why the renewals of a lock have stopped before it was lost.
func stoppedError(key, format string, args ...any) error {
	return &exit.Error{Code: exit.Lost, Err: fmt.Errorf("the lock on %q has ended or is about to, because %s; acquire it again",
		key, fmt.Sprintf(format, args...))}
}

// lossError explains the loss of a lease. It wraps cause.
func (n *renewer) lossError(lease *quorum.Lease, cause error) error {
	text := n.session.Reporter.LossText(lease.Key(), cause)
	switch {
	case isLoss(cause, quorum.LostMaxHold):
		text = fmt.Sprintf("%q has reached --max-hold", n.key)
	case isLoss(cause, quorum.LostTakenOver, quorum.LostQuorum):
		text += "; another user or machine may have released it with the handle"
	}
	return &exit.Error{Code: exit.Lost, Err: session.WithText(cause, "lock lost: "+text+"; check whether the steps overlapped with another holder")}
}

func isLoss(err error, reasons ...quorum.LossReason) bool {
	lost, ok := errors.AsType[*quorum.LostError](err)
	return ok && slices.Contains(reasons, lost.Reason)
}

// abandon ends a hold that was not released. A step may still be running, so the remaining leases are
// left to expire, or to be released with the handle.
func (n *renewer) abandon(reason error, requests *handle.Listener) {
	if !isLoss(reason, quorum.LostMaxHold) { // that applies to all leases, so closing the session releases them
		for _, lease := range n.leases {
			_, _ = lease.Marshal() // if it fails, closing the session releases the lease
		}
	}
	handle.LeaveReason(n.handle, reason)
	requests.KeepsFile = !errors.Is(reason, quorum.ErrLost)
	requests.Close()
	handle.RemoveOldReasons()
}

// check returns nil if the lock is held and still being renewed.
func (n *renewer) check(ctx context.Context) error {
	err := n.verify(ctx)
	n.checkScript()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// verify asks the stores whether every lease is still held, and waits up to a TTL for an outage to end.
// It prefers a loss to other errors.
func (n *renewer) verify(ctx context.Context) error {
	return retryDuringOutage(ctx, time.Now().Add(n.ttl), func() (result error) {
		for _, lease := range n.leases {
			err := lease.Extend(ctx, n.watcher.LimitTTL(n.ttl))
			if errors.Is(err, quorum.ErrLost) {
				return n.lossError(lease, err)
			}
			result = errors.Join(result, err)
		}
		return result
	})
}

// verifyWait is the time that the check before a release gets even if the TTL is shorter.
const verifyWait = 2 * time.Second

// release releases every lease. It verifies them first, because a release alone does not detect every loss.
func (n *renewer) release(ctx context.Context) error {
	wasValid := n.remaining() > 0
	verifying, cancel := context.WithTimeout(ctx, max(n.ttl, session.Scaled(verifyWait, n.session.CallLimit)))
	defer cancel()
	var result error
	if err := n.verify(verifying); exit.Code(err) == exit.Lost {
		result = err
	}
	deadline := time.Now().Add(min(n.ttl, n.remaining()))
	for _, lease := range n.leases {
		result = worseError(result, releaseLease(ctx, n.session, lease, deadline))
	}
	if wasValid && isLoss(result, quorum.LostExpired, quorum.LostMaxHold) { // the steps had finished by then
		return fmt.Errorf("cannot release %q, which has expired since the release began: %w", n.key, quorum.ErrNoQuorum)
	}
	return result
}

// remaining returns the time until the first lease ends unless it is renewed.
func (n *renewer) remaining() time.Duration {
	left := n.ttl
	for _, lease := range n.leases {
		left = min(left, lease.Remaining())
	}
	return left
}
