package status

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// forceFlags are the flags of quorum force, except those that select stores.
type forceFlags struct {
	yes    bool
	label  string
	tokens []int64 // of the holders that may be evicted; empty means any holder
}

func NewForce() *cobra.Command {
	var stores session.Flags
	var f forceFlags
	cmd := &cobra.Command{
		Use:        "force [flags] KEY",
		SuggestFor: []string{"unlock", "break"},
		Short:      "Forcibly release a lock",
		Long: `Release the lock KEY regardless of its holder, by acquiring it with a higher
fencing token and releasing it immediately.

The holder notices only at its next renewal and may keep working until then, so
use this only if it is dead or stuck. A resource that checks fencing tokens
rejects the old holder after the next holder's first write.

With --token, force exits 75 if the lock has a holder that you did not name.
Without --yes, it shows the holders and their tokens. The check and the eviction
are separate requests, so a client that acquires the lock between them is still
evicted. Readers can have the same token, which then names all of them.

The slots of a semaphore are separate locks. To free one, name it, as in KEY#1.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return exit.Usagef("expected exactly one key: quorum force KEY")
			}
			return session.CheckKey(args[0])
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return force(cmd.Context(), &stores, args[0], f, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	stores.Register(cmd)
	cmd.Flags().BoolVar(&f.yes, "yes", false, "confirm that the holder may lose the lock")
	cmd.Flags().Int64SliceVar(&f.tokens, "token", nil, "evict only the holder with this `token`; repeatable")
	cmd.Flags().StringVar(&f.label, "label", "", "identifies you to the holder; visible to all clients")
	return cmd
}

func force(ctx context.Context, stores *session.Flags, key string, f forceFlags, stdout, stderr io.Writer) error {
	signals := session.CatchSignals()
	s, err := session.Open(ctx, stores, stderr)
	if err != nil {
		return err
	}
	defer s.Shutdown(ctx)
	status, err := s.Inspect(ctx, key)
	if err != nil {
		return err
	}
	name, holders := view.Printable(key), session.HeldBy(status)
	switch first, count := firstSlot(ctx, s, key); {
	case status.Verdict == quorum.VerdictFree && (count > 0 || wasAcquired(first)): // other slots may be held
		return exit.Usagef("nothing was released, because %s", slotAdvice(key))
	case count > 0: // the name is also in use as a lock
		layout.Message(stderr, "%s", slotAdvice(key))
	}
	votes := session.HolderVotes(status)
	if !f.yes && status.Verdict == quorum.VerdictFree {
		return exit.Usagef("%s is free, so there is nothing to release; run quorum list to see which locks are held", name)
	}
	if !f.yes {
		return exit.Usagef("%s is held by %s; force releases it even if the holder is still working; pass --yes%s to confirm", name, holders, tokenFlags(votes))
	}
	if len(f.tokens) > 0 {
		switch {
		case status.Verdict == quorum.VerdictFree: // forcing could only evict a new holder
			return reportAlreadyFree(stdout, name)
		case len(votes) == 0:
			return s.ExplainUnknownHolder(ctx, key)
		case !namesEveryOwner(f.tokens, votes):
			return &exit.Error{Code: exit.Held, Err: fmt.Errorf("%s was not released, because it has a holder that --token does not name; "+
				"it is now held by %s; run quorum force %s to see the tokens", name, holders, shell.Quote(key))}
		}
	}
	held, err := s.AwaitLock(ctx, signals, func(ctx context.Context) (session.Lock, error) {
		return session.OrNil(s.Force(ctx, key, quorum.Label(f.label), quorum.Wait(0)))
	})
	if err != nil {
		return err
	}
	if err := s.ReleaseLock(ctx, held); err != nil {
		return fmt.Errorf("%q was forcibly acquired but could not be released: %w", key, err)
	}
	s.ReportDegraded(s.StoreStatuses(ctx))
	if status.Verdict == quorum.VerdictFree {
		return reportAlreadyFree(stdout, name)
	}
	_, err = fmt.Fprintf(stdout, "%s is free (forced with token %d); it was held by %s\n", name, held.Token(), holders)
	return err
}

// slotAdvice explains how to free a slot of the semaphore name.
func slotAdvice(key string) string {
	return fmt.Sprintf("%s has slots, which must be released individually; run quorum status %s to see their holders, "+
		"and then specify a slot, as in quorum force %s", view.Printable(key), shell.Quote(key), shell.Quote(session.SlotLockKey(key, 1)))
}

func wasAcquired(lock *quorum.Status) bool {
	return lock != nil && slices.ContainsFunc(lock.Stores, func(s quorum.StoreStatus) bool { return s.State.Counter > 0 })
}

func reportAlreadyFree(stdout io.Writer, name string) error {
	_, err := fmt.Fprintf(stdout, "%s was already free; run quorum list to see which locks are held\n", name)
	return err
}

// tokenFlags returns the flags that name the owners of votes, each preceded by a space.
func tokenFlags(votes []quorum.Holder) (flags string) {
	var tokens []int64
	for _, h := range votes {
		if !namesOwner(tokens, votes, h.Owner) {
			tokens = append(tokens, h.Token)
			flags += fmt.Sprintf(" --token %d", h.Token)
		}
	}
	return flags
}

func namesEveryOwner(tokens []int64, votes []quorum.Holder) bool {
	return !slices.ContainsFunc(votes, func(h quorum.Holder) bool { return !namesOwner(tokens, votes, h.Owner) })
}

// namesOwner reports whether any vote of owner has one of tokens. The stores may have recorded
// different tokens for one owner.
func namesOwner(tokens []int64, votes []quorum.Holder, owner string) bool {
	return slices.ContainsFunc(votes, func(h quorum.Holder) bool { return h.Owner == owner && slices.Contains(tokens, h.Token) })
}
