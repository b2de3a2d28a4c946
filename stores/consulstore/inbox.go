package consulstore

import (
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
)

// A lock's queue is one key, so concurrent changes conflict. If 20 waiters join while the holder releases, one
// transaction succeeds and the others start over, which delays the next holder.
//
// A waiter that joins a long queue writes its entry to a slot of the lock's inbox instead of
// rewriting the queue, so that it does not conflict with the holder or with other waiters.
// Every read treats the inbox as part of the queue, and every write of the queue empties the
// slots that it has read. The slots have fixed names, which bounds the tombstones that Consul
// scans.
//
// The transaction that fills a slot compares nothing else of the lock. It reads the lock
// instead, and the call decides again on that state. Unless the waiter is still far from the
// front, the call then moves the entry to the queue.
//
// A release may rely on a snapshot that predates an entry. An entry may therefore stay in the
// inbox only behind an anchor: a waiter in the queue that will read the inbox when it is granted
// the lock, and before which the entry needs no notification. If the anchor leaves or dies first,
// the waiter's next poll moves the entry.

const inboxSlots = 16

// inboxEntry is an occupied slot of the inbox.
type inboxEntry struct {
	waitlist.Waiter
	slot     int
	index    uint64
	obsolete bool // a delayed or rejected request wrote it, so it is not part of the queue
}

func inboxKey(dir string, slot int) string { return dir + inboxPart + strconv.Itoa(slot) }

// mergeInbox adds the entries of the inbox to the queue.
func (s *snapshot) mergeInbox() {
	for i := range s.inbox {
		e := &s.inbox[i]
		e.obsolete = s.queue.Has(e.Owner.ID) || slices.ContainsFunc(s.tombstones, func(t tombValue) bool {
			return t.Attempt >= e.Owner.Attempt && modelstore.ParseID(t.Owner) == e.Owner.ID
		})
		if !e.obsolete {
			s.queue = append(s.queue, e.Waiter)
		}
	}
	if len(s.inbox) > 0 {
		s.queue.Sort()
	}
}

// inInbox returns the slot that holds the queue entry of an owner, or nil.
func (s *snapshot) inInbox(id core.ID) *inboxEntry {
	for i := range s.inbox {
		if e := &s.inbox[i]; e.Owner.ID == id && !e.obsolete {
			return e
		}
	}
	return nil
}

// hasAnchor reports whether an entry can stay in the inbox behind the waiters in ahead. The first
// waiter does not qualify, because the one behind it must be notified when its turn starts.
func (s *snapshot) hasAnchor(ahead waitlist.List) bool {
	for i := 1; i < len(ahead); i++ {
		w := &ahead[i]
		if w.Mode == core.Exclusive && s.inInbox(w.Owner.ID) == nil {
			return true
		}
	}
	return false
}

// fitsInbox reports whether the only change from the snapshot to after is the entry of this call's
// owner, and whether that entry is behind an anchor.
func (c *call) fitsInbox(p *plan, votes []model.Vote, after waitlist.List) bool {
	own := core.ID(c.Request.Owner.ID)
	rank, obsolete := after.Index(own), served(p.before.count, votes)
	stillWaits := c.waits() && rank >= 0 && !obsolete(own)
	if !stillWaits || !p.before.hasAnchor(after[:rank]) {
		return false
	}
	if p.before.queue.Has(own) && p.before.inInbox(own) == nil { // its entry is already in the queue's key
		return false
	}
	isOwn := func(id [16]byte) bool { return id == own }
	return slices.Equal(after.Without(isOwn), p.before.queue.Without(obsolete).Without(isOwn))
}

// planInbox writes the owner's entry to the inbox, or returns nil if no slot is free. It always
// writes the wake key, which a client that had not read the entry may have deleted.
func (c *call) planInbox(p *plan, dir string, after waitlist.List) api.TxnOps {
	own := core.ID(c.Request.Owner.ID)
	e := p.before.inInbox(own)
	if e == nil {
		first := rand.N(inboxSlots)
		if !c.state.wasRead() { // avoid the slots of the preceding holders, which the snapshot may lack
			first = int(p.before.count.Number % inboxSlots)
		}
		e = p.before.freeSlot(first)
		if e == nil {
			return nil
		}
	}
	rank := after.Index(own)
	p.inboxWake, p.needsHeader = wakeValues(after)[c.clientID], true
	return api.TxnOps{
		c.opAt(api.KVCAS, inboxKey(dir, e.slot), e.index, []byte(after[rank:rank+1].String())),
		c.opAt(api.KVSet, wakeKeysDir(c.Request.Key)+c.clientID, 0, []byte(p.inboxWake)),
		c.op(api.KVGetTree, dir),
	}
}

// freeSlot returns the next empty slot, starting at first, or nil.
func (s *snapshot) freeSlot(first int) *inboxEntry {
	for i := range inboxSlots {
		slot := (first + i) % inboxSlots
		if !slices.ContainsFunc(s.inbox, func(e inboxEntry) bool { return e.slot == slot }) {
			return &inboxEntry{slot: slot}
		}
	}
	return nil
}

// emptyInbox deletes the slots that a snapshot contains.
func (s *Store) emptyInbox(dir string, snap *snapshot) (ops api.TxnOps) {
	for _, e := range snap.inbox {
		ops = append(ops, s.opAt(api.KVDeleteCAS, inboxKey(dir, e.slot), e.index, nil))
	}
	return ops
}
