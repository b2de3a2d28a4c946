//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/leasedata"
)

const renewCommand = "renew"

// newRenew returns the hidden subcommand that acquires and renews the lock of quorum acquire, which
// starts it with the same arguments. See startRenewer.
func newRenew() *cobra.Command {
	r := &runFlags{}
	cmd := &cobra.Command{
		Use:    renewCommand,
		Hidden: true,
		Args:   checkAcquireArguments,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if info, err := os.Stdout.Stat(); err != nil || info.Mode()&os.ModeSocket == 0 {
				return exit.Usagef("this subcommand is internal; use quorum acquire, which renews the lock automatically")
			}
			if err := r.check(cmd); err != nil {
				return r.stores.Explain(err)
			}
			for _, warning := range r.stores.UnreadWarnings() {
				layout.Message(cmd.ErrOrStderr(), "%s", warning)
			}
			n := &renewer{key: args[0], ttl: r.ttl, slots: r.slots, label: r.label}
			if cmd.Flags().Changed("pid") {
				if n.script, err = findScript(r.pid); err != nil {
					return err
				}
			}
			os.Args[0] = "quorum acquire" // the lease's label is derived from the program name
			return r.renew(cmd.Context(), n, cmd.ErrOrStderr())
		},
	}
	r.registerAcquire(cmd)
	return cmd
}

// renewer holds the leases of a handle.
type renewer struct {
	key     string
	slots   int          // of --slots, or 0
	label   string       // of --label
	script  *job.Process // the process of --pid, or nil
	session *session.Session
	watcher *session.FileWatcher
	ttl     time.Duration
	leases  []*quorum.Lease
	handle  handle.Handle
	end     context.CancelCauseFunc // ends the wait or the hold; the first reason is the one that is reported
	tasks   sync.WaitGroup
}

// renew acquires the lock, sends its handle to quorum acquire, and keeps it until it is released or lost.
func (r *runFlags) renew(ctx context.Context, n *renewer, stderr io.Writer) error {
	ctx = leasedata.Reusable(ctx) // quorum release resumes the leases of the handle once more
	signals := session.CatchSignals()
	wanted, end := context.WithCancelCause(ctx)
	n.end = end
	defer n.tasks.Wait()
	defer end(nil)
	n.tasks.Go(func() { n.watchScript(wanted) }) // ends with wanted
	delivered := make(chan bool, 1)
	go func() { // ends when quorum acquire confirms the handle or gives up, or with the process
		count, _ := os.Stdout.Read(make([]byte, 1))
		delivered <- count == 1
		if count != 1 {
			end(nil)
		}
	}()
	s, watcher, err := r.open(ctx, stderr)
	if err != nil {
		return err
	}
	defer s.Shutdown(ctx) // releases any lease that is still held
	defer watcher.Stop()
	held, err := s.AwaitLock(wanted, signals, func(ctx context.Context) (session.Lock, error) { return r.acquireFollowing(ctx, s, watcher, n.key) })
	n.checkScript()
	if wanted.Err() != nil {
		return n.explainAbandonedWait()
	}
	if err != nil {
		return r.withConflictCode(s, err)
	}
	n.session, n.watcher = s, watcher
	if err := n.adopt(ctx, held); err != nil {
		return err
	}
	requests := handle.Listen(n.handle)
	defer requests.Close()
	if !r.quiet && session.OnTerminal() {
		s.ReportDegraded(r.surveyStores(ctx, s, n.key))
	}
	if _, err := fmt.Fprintln(os.Stdout, n.handle.Encode()); err != nil {
		return err
	}
	if !<-delivered {
		return nil
	}
	if w, ok := stderr.(*layout.BackgroundWriter); ok {
		w.Flush()
	}
	if err := job.DropInheritedFiles(); err != nil {
		return err
	}
	n.serve(wanted, requests, signals)
	return nil
}

// explainAbandonedWait returns nil if quorum acquire has given up, because that reports the reason itself.
func (n *renewer) explainAbandonedWait() error {
	if n.script == nil || !n.script.Exited() {
		return nil
	}
	return fmt.Errorf("stopped waiting for %q, because process %d, which --pid names, has exited", n.key, n.script.PID)
}

// adopt creates the handle. Marshal ends a lease in this process, so adopt resumes each one.
func (n *renewer) adopt(ctx context.Context, held session.Lock) error {
	n.handle.Token = held.Token()
	for _, lease := range leasesOf(held) {
		data, err := lease.Marshal()
		if err != nil {
			return err
		}
		marshaled, ok := handle.ParseLease(data)
		if !ok {
			return fmt.Errorf("cannot create a handle for %q: the lease has an unknown format", lease.Key())
		}
		resumed, err := n.resume(ctx, marshaled)
		if err != nil {
			return err
		}
		n.leases, n.handle.Leases = append(n.leases, resumed), append(n.handle.Leases, marshaled)
	}
	return nil
}

// resume retries during an outage, for as long as the lease can last.
func (n *renewer) resume(ctx context.Context, marshaled handle.Lease) (lease *quorum.Lease, err error) {
	var options []quorum.Option
	if n.slots > 0 {
		// Other clients read the number of slots from the label, which Marshal does not keep.
		options = append(options, quorum.Label(display.WithSlots(n.label, n.slots)))
	}
	err = retryDuringOutage(ctx, time.Now().Add(n.ttl), func() error {
		lease, err = n.session.Resume(ctx, marshaled.Data, options...)
		if errors.Is(err, quorum.ErrNotHeld) {
			return &exit.Error{Code: exit.Lost, Err: err}
		}
		return err
	})
	return lease, err
}

// leasesOf returns the leases of a plain lock, a group or a slot.
func leasesOf(held session.Lock) []*quorum.Lease {
	if group, ok := held.(interface{ Leases() []*quorum.Lease }); ok {
		return group.Leases()
	}
	return []*quorum.Lease{held.(*quorum.Lease)}
}
