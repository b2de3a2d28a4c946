package status

import (
	"io"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// StatusJSON is the --json output. Fields may be added but never removed or redefined.
type StatusJSON struct {
	Key     string `json:"key"`
	Verdict string `json:"verdict"` // free, held, unknown
	Spare   int    `json:"spare"`   // how many more stores may fail; -1: locks or values are unavailable
	UsageJSON
	Slots  *slots      `json:"slots,omitempty"`
	Done   []string    `json:"done,omitempty"` // completed ticks of quorum run --once, most recent first
	Stores []StoreJSON `json:"stores"`
}

// UsageJSON reports how long a lock or semaphore has been held, the number of waiters and the longest wait.
type UsageJSON struct {
	AgeMS    int64 `json:"age_ms"` // the age of the oldest holder; 0 if unknown
	Waiting  int   `json:"waiting"`
	WaitedMS int64 `json:"waited_ms"` // the longest wait
}

func newUsageJSON(l view.Lock) UsageJSON {
	usage := UsageJSON{Waiting: l.Waiting, WaitedMS: l.Waited.Milliseconds()}
	if l.Held {
		usage.AgeMS = l.Age.Milliseconds()
	}
	return usage
}

type StoreJSON struct {
	Name     string `json:"name"`
	Answered bool   `json:"answered"`
	layout.ErrorJSON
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
	out := StatusJSON{Key: status.Key, Verdict: status.Verdict.String(), Spare: status.Spare, Done: done, Stores: []StoreJSON{}}
	out.UsageJSON = newUsageJSON(view.LockOf(status))
	if used.Count > 0 {
		out.Slots, out.UsageJSON = &used, newUsageJSON(used.summary())
	}
	for _, s := range status.Stores {
		store := StoreJSON{
			Name: s.Name, Answered: s.Err == nil, ErrorJSON: layout.NewErrorJSON(s.Err), Quarantine: s.State.Quarantine,
			QuarantineLeftMS: s.State.QuarantineLeft.Milliseconds(), Counter: s.State.Counter, Holders: []holderJSON{},
		}
		for _, h := range s.State.Holders {
			store.Holders = append(store.Holders, newHolderJSON(h))
		}
		out.Stores = append(out.Stores, store)
	}
	return layout.WriteJSON(w, out)
}

// OverviewJSON is the --json output without a key. Fields may be added but never removed or redefined.
type OverviewJSON struct {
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
	layout.ErrorJSON
	Quarantine       bool         `json:"quarantine"`
	QuarantineLeftMS int64        `json:"quarantine_left_ms,omitempty"`
	ValuesError      string       `json:"values_error,omitempty"`
	ValuesErrorKind  failure.Kind `json:"values_error_kind,omitempty"`
}

func printOverviewJSON(w io.Writer, status *quorum.Status, list *quorum.Listing) error {
	out := OverviewJSON{Given: view.CanLock(status), Spare: status.Spare, Held: view.CountHeld(list), HeldComplete: list.Complete, ValuesLostAt: status.ValuesLostAt.UTC()}
	for _, s := range status.Stores {
		out.Stores = append(out.Stores, overviewStoreJSON{
			s.Name, view.Votes(s), layout.NewErrorJSON(s.Err), s.State.Quarantine, s.State.QuarantineLeft.Milliseconds(),
			layout.ErrorText(s.ValuesErr), failure.Of(s.ValuesErr),
		})
	}
	return layout.WriteJSON(w, out)
}
