package main

import (
	"io"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// statusJSON is the --json output. Fields may be added but never removed or redefined.
type statusJSON struct {
	Key     string `json:"key"`
	Verdict string `json:"verdict"` // free, held, unknown
	Spare   int    `json:"spare"`   // how many more stores may fail; -1: locks or values are unavailable
	usageJSON
	Slots  *slots      `json:"slots,omitempty"`
	Done   []string    `json:"done,omitempty"` // completed ticks of quorum run --once, most recent first
	Stores []storeJSON `json:"stores"`
}

// usageJSON reports how long a lock or semaphore has been held, the number of waiters and the longest wait.
type usageJSON struct {
	AgeMS      int64 `json:"age_ms"` // the age of the oldest holder; 0 if unknown
	Waiting    int   `json:"waiting"`
	MaxWaiting int   `json:"max_waiting"` // exceeds Waiting if the number of a semaphore's waiters is between the two
	WaitedMS   int64 `json:"waited_ms"`   // the longest wait
}

func newUsageJSON(l view.Lock) usageJSON {
	usage := usageJSON{Waiting: l.Waiting, MaxWaiting: l.MaxWaiting, WaitedMS: l.Waited.Milliseconds()}
	if l.Held {
		usage.AgeMS = l.Age.Milliseconds()
	}
	return usage
}

type storeJSON struct {
	Name     string `json:"name"`
	Answered bool   `json:"answered"`
	errorJSON
	Quarantine       bool         `json:"quarantine"`
	QuarantineLeftMS int64        `json:"quarantine_left_ms,omitempty"` // if 0, the next acquisition ends the quarantine
	Counter          int64        `json:"counter"`
	Holders          []holderJSON `json:"holders"`
}

type holderJSON struct {
	Owner  string    `json:"owner"` // a digest that identifies the holder
	Label  string    `json:"label"`
	Mode   string    `json:"mode"`
	Token  int64     `json:"token"`
	Since  time.Time `json:"since"`   // according to the store's clock
	LeftMS int64     `json:"left_ms"` // until the vote expires, unless it is renewed
}

func newHolderJSON(h quorum.Holder) holderJSON {
	return holderJSON{
		Owner: h.Owner, Label: h.Label, Mode: h.Mode.String(), Token: h.Token, Since: h.Since.UTC(), LeftMS: h.Left.Milliseconds(),
	}
}

func printJSON(w io.Writer, status *quorum.Status, used slots, done []string) error {
	out := statusJSON{Key: status.Key, Verdict: status.Verdict.String(), Spare: status.Spare, Done: done, Stores: []storeJSON{}}
	out.usageJSON = newUsageJSON(view.LockOf(status))
	if used.Count > 0 {
		out.Slots, out.usageJSON = &used, newUsageJSON(used.summary())
	}
	for _, s := range status.Stores {
		store := storeJSON{
			Name: s.Name, Answered: s.Err == nil, errorJSON: newErrorJSON(s.Err), Quarantine: s.State.Quarantine,
			QuarantineLeftMS: s.State.QuarantineLeft.Milliseconds(), Counter: s.State.Counter, Holders: []holderJSON{},
		}
		for _, h := range s.State.Holders {
			store.Holders = append(store.Holders, newHolderJSON(h))
		}
		out.Stores = append(out.Stores, store)
	}
	return writeJSON(w, out)
}

// overviewJSON is the --json output without a key. Fields may be added but never removed or redefined.
type overviewJSON struct {
	Given        bool                `json:"given"`         // a quorum is available for locking
	Spare        int                 `json:"spare"`         // how many more stores may fail; -1: locks or values are unavailable
	Held         int                 `json:"held"`          // the number of held locks
	HeldComplete bool                `json:"held_complete"` // Held is exact rather than a lower bound
	Stores       []overviewStoreJSON `json:"stores"`
	ValuesLostAt time.Time           `json:"values_lost_at,omitzero"`
}

type overviewStoreJSON struct {
	Name  string `json:"name"`
	Votes bool   `json:"votes"`
	errorJSON
	Quarantine       bool         `json:"quarantine"`
	QuarantineLeftMS int64        `json:"quarantine_left_ms,omitempty"`
	ValuesError      string       `json:"values_error,omitempty"`
	ValuesErrorKind  failure.Kind `json:"values_error_kind,omitempty"`
}

func printOverviewJSON(w io.Writer, status *quorum.Status, list *quorum.Listing) error {
	out := overviewJSON{Given: view.CanLock(status), Spare: status.Spare, Held: view.CountHeld(list), HeldComplete: list.Complete, ValuesLostAt: status.ValuesLostAt.UTC()}
	for _, s := range status.Stores {
		out.Stores = append(out.Stores, overviewStoreJSON{
			s.Name, view.Votes(s), newErrorJSON(s.Err), s.State.Quarantine, s.State.QuarantineLeft.Milliseconds(),
			errorText(s.ValuesErr), failure.Of(s.ValuesErr),
		})
	}
	return writeJSON(w, out)
}
