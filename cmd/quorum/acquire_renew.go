//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
)

const renewCommand = "renew"

// resumeRetryInterval is the pause between two attempts to resume a lease during an outage.
const resumeRetryInterval = 100 * time.Millisecond

// newRenew returns the hidden subcommand that acquires and renews the lock of quorum acquire, which
// starts it with the same arguments. See startRenewer.
func newRenew() *cobra.Command {
	r := &runFlags{}
	cmd := &cobra.Command{
		Use:    renewCommand,
		Hidden: true,
		Args:   checkAcquireArguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if info, err := os.Stdout.Stat(); err != nil || info.Mode()&os.ModeSocket == 0 {
				return exit.Usagef("this subcommand is internal; use quorum acquire, which renews the lock automatically")
			}
			if err := r.check(cmd); err != nil {
				return r.stores.Explain(err)
			}
			for _, warning := range r.stores.UnreadWarnings() {
				message(cmd.ErrOrStderr(), "%s", warning)
			}
			os.Args[0] = "quorum acquire" // the lease's label is derived from the program name
			return r.renew(cmd.Context(), args[0], cmd.ErrOrStderr())
		},
	}
	r.registerAcquire(cmd)
	return cmd
}

// renewer holds the leases of a handle.
type renewer struct {
	session *session
	watcher *fileWatcher
	ttl     time.Duration
	leases  []*quorum.Lease
	handle  handle
}

// renew acquires the lock, sends its handle to quorum acquire, and keeps it until it is released or lost.
func (r *runFlags) renew(ctx context.Context, key string, stderr io.Writer) error {
	signals := catchSignals()
	waiting, abandon := context.WithCancel(ctx)
	defer abandon()
	delivered := make(chan struct{})
	go func() { // ends when quorum acquire confirms the handle or gives up, or with the process
		if n, _ := os.Stdout.Read(make([]byte, 1)); n == 1 {
			close(delivered)
		} else {
			abandon()
		}
	}()
	s, watcher, err := r.open(ctx, stderr)
	if err != nil {
		return err
	}
	defer s.close(ctx) // releases any lease that is still held
	defer watcher.stop()
	held, err := s.acquire(waiting, signals, func(ctx context.Context) (lock, error) { return r.acquireFollowing(ctx, s, watcher, key) })
	if waiting.Err() != nil {
		return nil
	}
	if err != nil {
		return r.withConflictCode(s, err)
	}
	n := &renewer{session: s, watcher: watcher, ttl: r.ttl}
	if err := n.adopt(ctx, held); err != nil {
		return err
	}
	requests := listenForRequests(n.handle)
	defer requests.close()
	if !r.quiet && onTerminal() {
		s.warnIfDegraded(r.surveyStores(ctx, s, key))
	}
	if _, err := fmt.Fprintln(os.Stdout, n.handle.encode()); err != nil {
		return err
	}
	select {
	case <-waiting.Done():
		return nil
	case <-delivered:
	}
	if w, ok := stderr.(*backgroundWriter); ok {
		w.flush()
	}
	if err := job.DropInheritedFiles(); err != nil {
		return err
	}
	n.serve(ctx, requests, signals)
	return nil
}

// adopt creates the handle. Marshal ends a lease in this process, so adopt resumes each one.
func (n *renewer) adopt(ctx context.Context, held lock) error {
	n.handle.token = held.Token()
	for _, lease := range leasesOf(held) {
		data, err := lease.Marshal()
		if err != nil {
			return err
		}
		marshaled, ok := parseLease(data)
		if !ok {
			return fmt.Errorf("cannot create a handle for %q: the lease has an unknown format", lease.Key())
		}
		resumed, err := n.resume(ctx, data)
		if err != nil {
			return err
		}
		n.leases, n.handle.leases = append(n.leases, resumed), append(n.handle.leases, marshaled)
	}
	return nil
}

// resume retries during an outage, for as long as the lease can last.
func (n *renewer) resume(ctx context.Context, data []byte) (*quorum.Lease, error) {
	for end := time.Now().Add(n.ttl); ; {
		lease, err := n.session.Resume(ctx, data)
		if errors.Is(err, quorum.ErrNotHeld) {
			return nil, &exit.Error{Code: exit.Lost, Err: err}
		}
		if !errors.Is(err, quorum.ErrNoQuorum) || time.Now().After(end) || !pause(ctx, resumeRetryInterval) {
			return lease, err
		}
	}
}

// leasesOf returns the leases of a plain lock, a group or a slot.
func leasesOf(held lock) []*quorum.Lease {
	if group, ok := held.(interface{ Leases() []*quorum.Lease }); ok {
		return group.Leases()
	}
	return []*quorum.Lease{held.(*quorum.Lease)}
}

// serve handles requests until the lock is released or lost, or a stop signal arrives.
func (n *renewer) serve(ctx context.Context, requests *requestListener, signals <-chan os.Signal) {
	holding, lost := context.WithCancel(ctx)
	defer lost()
	for _, lease := range n.leases {
		context.AfterFunc(lease.Context(), lost)
	}
	for {
		select {
		case <-holding.Done():
			n.stopRenewing() // the steps may still rely on the other keys
			return
		case <-signals:
			n.stopRenewing() // the steps may still be running, as during a shutdown
			requests.keepsFile = true
			return
		case request := <-requests.incoming:
			if !request.Release {
				request.reply(n.verify(ctx))
				continue
			}
			err := n.release(ctx)
			requests.close() // a repeated release must not wait for this process
			request.reply(err)
			return
		}
	}
}

// stopRenewing leaves the leases to expire, or to be released with the handle.
func (n *renewer) stopRenewing() {
	for _, lease := range n.leases {
		_, _ = lease.Marshal() // if it fails, closing the session releases the lease
	}
}

// verify asks the stores whether every lease is still held. It prefers a loss to other errors.
func (n *renewer) verify(ctx context.Context) (result error) {
	ttl := n.ttl
	sets := n.watcher.latest.Load()
	for _, set := range []*storeSet{sets.set, sets.next} {
		if set != nil {
			ttl = min(ttl, set.maxTTL)
		}
	}
	for _, lease := range n.leases {
		err := lease.Extend(ctx, ttl)
		if errors.Is(err, quorum.ErrLost) {
			return &exit.Error{Code: exit.Lost, Err: fmt.Errorf("lock lost: %s", n.session.reporter.lossText(lease.Key(), err))}
		}
		result = errors.Join(result, err)
	}
	return result
}

// verifyWait bounds the check before a release, so that the reply arrives while quorum release waits
// for it. Otherwise that would use the stores, and could take this release for an earlier one.
const verifyWait = 2 * time.Second

// release releases every lease. It verifies them first, because a release alone does not detect every loss.
func (n *renewer) release(ctx context.Context) error {
	verifying, cancel := context.WithTimeout(ctx, scaled(verifyWait, n.session.callLimit))
	defer cancel()
	var result error
	if err := n.verify(verifying); exit.Code(err) == exit.Lost {
		result = err
	}
	for _, lease := range n.leases {
		result = worseError(result, releaseLease(ctx, n.session, lease))
	}
	return result
}
