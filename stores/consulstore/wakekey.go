package consulstore

import (
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
)

// Consul notifies clients through queries that block until a key changes. If all waiters watched the queue, every
// change would wake all of them: with 100 waiters, each release would cause 100 responses. Instead, each waiting
// client has a wake key that holds the places of its waiters. A transaction that changes the queue also writes the
// affected wake keys, usually one or two regardless of the queue's length.
//
// Wake keys are stored outside the lock's directory, so that reading the lock does not return them.

const (
	// maxTurns and maxWakes limit the turns that one transaction assigns and the wake keys that it
	// writes, to stay within maxOps.
	maxTurns = 12
	maxWakes = 24
)

// The places of a waiter, as stored in a wake key.
const (
	turnPlace  = "turn"  // has its turn; followed by the counter
	nextPlace  = "next"  // directly behind those with a turn; followed by the length of the last turn in µs
	firstPlace = "first" // at the front, while no waiter has a turn
	farPlace   = "far"   // behind others
)

// wakeValues returns the values of a queue's wake keys by client. Each has one line per waiter,
// with its owner and place.
func wakeValues(l waitlist.List) map[string]string {
	all := make(map[string]string, len(l))
	notified, first := false, true
	for i := range l {
		w := &l[i]
		place := farPlace
		switch {
		case w.Turn != waitlist.None:
			_, needsNotice := w.Told()
			notified = notified || needsNotice
			place = turnPlace + " " + w.Turn
		case first && notified:
			place, first = nextPlace+" "+strconv.FormatInt(l[i-1].Claim.Microseconds(), 10), false
		case first:
			place, first = firstPlace, false
		}
		all[w.Client] += modelstore.HexID(w.Owner.ID) + " " + place + "\n"
	}
	return all
}

// places holds the places of this client's waiters by owner.
type places map[string]string

func parsePlaces(text string) places {
	p := places{}
	text, _, _ = strings.Cut(text, handoverMark)
	for line := range strings.Lines(text) {
		owner, place, _ := strings.Cut(strings.TrimSpace(line), " ")
		p[owner] = place
	}
	return p
}

// allFar reports whether there are waiters and all of them are behind others.
func (p places) allFar() bool { return len(p) > 0 && p.count(farPlace) == len(p) }

// count returns the number of waiters whose place is of this kind.
func (p places) count(kind string) (n int) {
	for _, place := range p {
		if strings.HasPrefix(place, kind) {
			n++
		}
	}
	return n
}

// first returns the waiter that is at the front of the queue and has no turn yet.
func (p places) first() (owner string, ok bool) {
	for owner, place := range p {
		if place == firstPlace {
			return owner, true
		}
	}
	return "", false
}

// digest returns the name of an owner in a [quorum.Wake].
func digest(owner string) string {
	return quorum.Owner{ID: quorum.OwnerID(modelstore.ParseID(owner))}.Digest()
}

// notify reports the places that differ from before.
func (p places) notify(before places, notify func(quorum.Wake)) {
	for owner, place := range before {
		if place == farPlace && p[owner] == "" { // if it is in the inbox, its poll restores the wake key
			notify(quorum.Wake{Kind: quorum.WakeNext, Owner: digest(owner)})
		}
	}
	for owner, place := range p {
		if before[owner] == place {
			continue
		}
		w := quorum.Wake{Owner: digest(owner)}
		kind, number, _ := strings.Cut(place, " ")
		n, err := strconv.ParseInt(number, 10, 64)
		switch {
		case err != nil: // a place without a number, or a turn that a response has already reported
			continue
		case kind == turnPlace:
			w.Kind, w.Counter = quorum.WakeTurn, n
		case kind == nextPlace:
			w.Kind, w.After = quorum.WakeNext, time.Duration(n)*time.Microsecond
		default:
			continue
		}
		notify(w)
	}
}

// planWakes writes the wake keys that a change of the queue affects. It revokes the turns in after
// that do not fit into the transaction; the next change of the queue assigns them.
func (c *call) planWakes(before *snapshot, after waitlist.List) (ops api.TxnOps) {
	dir := wakeKeysDir(c.Request.Key)
	if len(after) == 0 {
		if len(before.queue)+len(before.inbox) > 0 {
			ops = append(ops, c.op(api.KVDeleteTree, dir))
		}
		return ops
	}
	turns := 0
	for i := range after {
		if _, needsNotice := after[i].Told(); needsNotice {
			turns++
			if turns > maxTurns {
				after[i].Turn = waitlist.None
			}
		}
	}
	had, has := wakeValues(before.queue), wakeValues(after)
	for _, e := range before.inbox { // a client that had not read the entry may have changed its wake key
		had[e.Client] = ""
	}
	// Proceed in queue order, so that waiters with a turn are notified even if not all keys fit. A
	// waiter that lost its turn finds out at its next request.
	for i := range after {
		client := after[i].Client
		if value := has[client]; value != had[client] && len(ops) < maxWakes {
			set := c.op(api.KVSet, dir+client)
			set.KV.Value = []byte(value)
			ops, had[client] = append(ops, set), value
		}
	}
	// Delete the keys of clients that have left. Any that do not fit are deleted with the last waiter.
	for client := range had {
		if _, waits := has[client]; !waits && len(ops) < maxWakes {
			ops = append(ops, c.op(api.KVDelete, dir+client))
		}
	}
	return ops
}
