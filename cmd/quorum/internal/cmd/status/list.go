package status

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

func NewList() *cobra.Command {
	var stores session.Flags
	var asJSON bool
	var limit int
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "list [flags]",
		Short: "List held locks, their holders and their waiters",
		Long: `List each held lock with its holder, its age, the number of waiters and the
longest wait. A semaphore is one row, and so are the readers of a lock. To see
every holder, its fencing token and its votes, run quorum status KEY.

A key with too few votes is not counted as held: either a failed attempt left
the votes, or the stores with the remaining votes did not respond.

Scripts should use --json.

Exit codes:
  0    the list is complete, or was truncated at --max
  64   usage error
  69   the list may be incomplete because too few stores were listed in time
  70   other error
  78   store configuration mismatch`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return exit.Usagef("quorum list takes no arguments; to inspect a single lock, use quorum status KEY")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := session.Open(cmd.Context(), &stores, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			defer s.Shutdown(cmd.Context())
			if !cmd.Flags().Changed("wait") {
				wait = session.Scaled(wait, stores.CallLimit)
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), wait)
			defer cancel()
			list, err := session.ListWithProgress(ctx, s.Locker, limit, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if asJSON {
				err = printListJSON(cmd.OutOrStdout(), list.Listing)
			} else {
				err = printList(cmd.OutOrStdout(), list.Listing)
			}
			if err != nil {
				return err
			}
			if list.TimedOut {
				layout.Message(cmd.ErrOrStderr(), "listing timed out after %v; increase --wait", wait)
				return exit.Silent(exit.Outage)
			}
			return listResult(list.Listing, limit, cmd.ErrOrStderr())
		},
	}
	stores.Register(cmd)
	stores.RegisterNext(cmd)
	cmd.Flags().IntVar(&limit, "max", 1000, "maximum number of locks to list; 0 lists all")
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "timeout for listing; increase it for servers with many keys")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// listResult reports why the listing may be incomplete, and returns the matching exit code.
func listResult(list *quorum.Listing, limit int, stderr io.Writer) error {
	code := 0
	if !list.Complete {
		code = exit.Outage
	}
	for _, store := range list.Stores {
		switch {
		case errors.Is(store.Err, quorum.ErrMismatch):
			code = exit.Mismatch
			layout.Message(stderr, "store %s has a configuration mismatch: %s", store.Name, view.RootCause(store.Name, store.Err))
		case store.Err != nil:
			layout.Message(stderr, "cannot list the keys of store %s: %s", store.Name, view.RootCause(store.Name, store.Err))
		case store.State.QuarantineLeft > 0:
			layout.Message(stderr, "store %s is quarantined after possible data loss", store.Name)
		}
	}
	switch {
	case !list.Complete && limit > 0 && len(list.Names) == limit:
		layout.Message(stderr, "list truncated at --max %d; use --max 0 to list all locks", limit)
		return nil
	case code != 0:
		return exit.Silent(code)
	}
	return nil
}

// printList prints the table of locks.
func printList(w io.Writer, list *quorum.Listing) error {
	if rows := view.Rows(list); len(rows) > 0 {
		return layout.Locks(w, rows)
	}
	return layout.PrintLines(w, view.NoLocks(list))
}

// ListJSON is the --json output. Fields may be added but never removed or redefined.
type ListJSON struct {
	Complete   bool            `json:"complete"` // no lock is missing
	Names      []nameJSON      `json:"names"`
	Semaphores []semaphoreJSON `json:"semaphores"` // Names has their slots too
	Stores     []listStoreJSON `json:"stores"`
}

type semaphoreJSON struct {
	Key   string `json:"key"`
	Count int    `json:"count"`
	Held  int    `json:"held"`
	UsageJSON
}

type nameJSON struct {
	Key     string `json:"key"`
	Verdict string `json:"verdict"` // held, or free or unknown if too few stores report a holder
	UsageJSON
	Holders []ownerVotesJSON `json:"holders"`
}

type ownerVotesJSON struct {
	holderJSON
	Stores []string `json:"stores"` // the stores that voted for this holder
}

type listStoreJSON struct {
	Name             string `json:"name"`
	layout.ErrorJSON        // why the store could not list its keys
}

func printListJSON(w io.Writer, list *quorum.Listing) error {
	out := ListJSON{Complete: list.Complete, Names: []nameJSON{}, Semaphores: []semaphoreJSON{}, Stores: []listStoreJSON{}}
	for _, status := range list.Names {
		name := nameJSON{Key: status.Key, Verdict: status.Verdict.String(), UsageJSON: newUsageJSON(view.LockOf(status))}
		for _, h := range view.VotesByOwner(status) {
			name.Holders = append(name.Holders, ownerVotesJSON{newHolderJSON(h.Holder), h.Stores})
		}
		out.Names = append(out.Names, name)
	}
	for _, l := range view.Rows(list) {
		if l.Slots > 0 {
			out.Semaphores = append(out.Semaphores, semaphoreJSON{l.Key, l.Slots, l.InUse, newUsageJSON(l)})
		}
	}
	for _, store := range list.Stores {
		out.Stores = append(out.Stores, listStoreJSON{store.Name, layout.NewErrorJSON(store.Err)})
	}
	return layout.WriteJSON(w, out)
}
