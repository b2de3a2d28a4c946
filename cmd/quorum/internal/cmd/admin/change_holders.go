package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A vote does not record which set of stores its holder uses. A client that follows a change
// therefore keeps a marker (see [core.MarkerPrefix]), whose label ends with the same description
// of the process as the labels of its locks.

const (
	maxListedHolders = 20
	// listingInterval is the interval between listings. It exceeds two polls of a following client,
	// which needs that long to notice a stage and to write its marker.
	listingInterval = 3 * time.Second
)

// lockHolder is a holder whose lock the next stage could end.
type lockHolder struct {
	key, label string
	process    string // identifies the holder across locks and listings
	marker
}

// marker is the state of a process's marker.
type marker struct {
	text string // core.MarkerMoving, core.MarkerMoved, or empty if the process has none
	left time.Duration
}

// processSuffix matches the description of the process at the end of a label.
var processSuffix = regexp.MustCompile(`([^ (]* pid \d+ \w+ [^ )]+)\)?$`)

// processOf identifies the process of a holder. A client of an older release may use any label.
func processOf(h quorum.Holder) string {
	if found := processSuffix.FindStringSubmatch(h.Label); found != nil {
		return found[1]
	}
	return cmp.Or(h.Label, h.Owner)
}

// listHolders returns the holders that may use a set which the stage after the given one stops
// serving. If some may be missing, it also returns an error. Progress is reported to stderr.
func (c *setChange) listHolders(ctx context.Context, stage quorum.ChangeStage, stderr io.Writer) ([]lockHolder, error) {
	locker := c.from.Locker // only its listing is complete for the old set
	if stage == quorum.ChangeOpened {
		locker = c.between
	}
	list, err := session.ListWithProgress(ctx, locker, 0, stderr)
	if err == nil && stage == quorum.ChangeOpened && !list.TimedOut && !slices.ContainsFunc(list.Stores, func(s quorum.StoreStatus) bool { return s.Err == nil }) {
		list, err = session.ListWithProgress(ctx, c.to.Locker, 0, stderr) // the stores may have the joint fingerprint that omits the shorter MaxTTL
	}
	if err != nil {
		return nil, err
	}
	holders := holdersIn(list.Listing, c.from.IsQuorum)
	if !list.Complete {
		return holders, errors.New(list.Gap())
	}
	return holders, nil
}

// holdersIn returns the holders in a listing that may have the votes of a quorum of the old set.
// Other votes are left over from failed attempts, or belong to clients of the new set.
func holdersIn(list *quorum.Listing, isOldQuorum func(has func(store string) bool) bool) (holders []lockHolder) {
	markers := map[string]marker{}
	for _, status := range view.Locks(list) {
		if view.IsMarker(status) {
			addMarkers(markers, status)
			continue
		}
		for _, h := range view.VotesByOwner(status) {
			if isOldQuorum(func(store string) bool { return slices.Contains(h.Stores, store) || mayHideVotes(status, store) }) {
				holders = append(holders, lockHolder{key: status.Key, label: cmp.Or(h.Label, "owner "+h.Owner), process: processOf(h.Holder)})
			}
		}
	}
	for i := range holders {
		holders[i].marker = markers[holders[i].process]
	}
	return holders
}

// addMarkers records a marker by process. A process can have several markers, and a
// store can miss an update, so any vote that says moving takes precedence.
func addMarkers(markers map[string]marker, status *quorum.Status) {
	for _, store := range status.Stores {
		for _, vote := range store.State.Holders {
			m := markers[processOf(vote)]
			if m.text != core.MarkerMoving {
				m.text, _, _ = strings.Cut(vote.Label, " ")
			}
			m.left = max(m.left, vote.Left)
			markers[processOf(vote)] = m
		}
	}
}

// mayHideVotes reports whether a holder may be counting on a vote that the named store did not report.
func mayHideVotes(status *quorum.Status, store string) bool {
	return !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool {
		return s.Name == store && s.Err == nil && !s.State.Quarantine
	})
}

// holderHistory is a sequence of consecutive complete listings.
type holderHistory struct {
	listings [][]lockHolder // at most unmarkedListings, oldest first
	err      error          // why the latest listing was incomplete
}

// add appends a listing. An incomplete one starts the sequence again.
func (h *holderHistory) add(holders []lockHolder, err error) {
	h.err = err
	if err != nil {
		h.listings = nil
		return
	}
	h.listings = append(h.listings[max(len(h.listings)+1-unmarkedListings, 0):], holders)
}

// latest returns the holders in the latest listing whose marker has the given text.
func (h *holderHistory) latest(text string) []lockHolder {
	if len(h.listings) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(h.listings[len(h.listings)-1]), func(l lockHolder) bool { return l.text != text })
}

// moving returns the holders that follow the change but still depend on the old set.
func (h *holderHistory) moving() []lockHolder { return h.latest(core.MarkerMoving) }

// stale returns the holders whose marker was not refreshed between the last two listings. Such a
// marker may be left over from an earlier change, so it proves nothing.
func (h *holderHistory) stale() []lockHolder {
	if len(h.listings) < 2 {
		return nil
	}
	before := map[string]time.Duration{}
	for _, l := range h.listings[len(h.listings)-2] {
		before[l.process] = l.left
	}
	return slices.DeleteFunc(h.latest(core.MarkerMoved), func(l lockHolder) bool { return before[l.process]-l.left < listingInterval*9/10 })
}

// settled reports whether every process that held locks in the last two listings has followed.
func (h *holderHistory) settled() bool {
	if len(h.listings) < 2 || len(h.moving())+len(h.stale()) > 0 {
		return false
	}
	before := map[string]bool{}
	for _, l := range h.listings[len(h.listings)-2] {
		before[l.process] = true
	}
	return !slices.ContainsFunc(h.latest(""), func(l lockHolder) bool { return before[l.process] })
}

// unmarked returns the holders whose process held locks without a marker in each of the last n
// listings. A process that has just started has no marker yet.
func (h *holderHistory) unmarked(n int) []lockHolder {
	if len(h.listings) < n {
		return nil
	}
	holders := h.latest("")
	for _, listing := range h.listings[len(h.listings)-n:] {
		unmarked := map[string]bool{}
		for _, l := range listing {
			unmarked[l.process] = l.text == ""
		}
		holders = slices.DeleteFunc(holders, func(l lockHolder) bool { return !unmarked[l.process] })
	}
	return holders
}

// affectedHolders returns the holders of the locks that the next step may end. It is for warnings,
// so it lists them only briefly. If some may be missing, it also returns an error.
func (c *setChange) affectedHolders(ctx context.Context, report *quorum.ChangeReport) (_ []lockHolder, incomplete error) {
	if !slices.Contains([]quorum.ChangeStage{quorum.ChangeOld, quorum.ChangeJoining, quorum.ChangeOpened}, report.Stage) {
		return nil, nil
	}
	var history holderHistory
	for i := range 2 {
		if i > 0 && len(history.latest(""))+len(history.moving()) == 0 {
			break
		}
		if i > 0 && !delay.Sleep(ctx, listingInterval) {
			return nil, errors.New("--wait elapsed")
		}
		limited, cancel := context.WithTimeout(ctx, session.Scaled(session.CountTimeout, c.callLimit))
		holders, err := c.listHolders(limited, report.Stage, io.Discard)
		cancel()
		history.add(holders, nil)
		if report.Stage != quorum.ChangeJoining || c.servesOldSet(report) { // otherwise the stores reject the listing by design
			incomplete = cmp.Or(incomplete, err)
		}
	}
	return append(history.unmarked(2), history.moving()...), incomplete
}

// describeHolders lists keys with their holders.
func describeHolders(holders []lockHolder) string {
	var names []string
	for _, h := range holders {
		names = append(names, view.Printable(h.key+": held by "+view.Label(h.label)))
	}
	slices.Sort(names)
	text := strings.Join(names[:min(len(names), maxListedHolders)], "; ")
	if more := len(names) - maxListedHolders; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}
