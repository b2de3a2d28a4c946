package quorumsim

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// Violation describes a violated invariant.
type Violation struct {
	// Check names the invariant. [Overlap] checks:
	//
	//	exclusion   two clients held a key exclusively at the same time
	//	sharing     a reader and a writer held a key at the same time
	//	order       a token is not greater than that of an earlier lease
	//	unique      two exclusive leases have the same token
	//	stale       a resource accepted a write after one with a higher token
	//	forged      a resource accepted a write with a token that its client never had
	//	revival     a lease was held again after it had ended
	//	history     events contradict each other, so nothing can be concluded
	//
	// [Run] also checks:
	//
	//	remaining       a client relied on its lease for too long
	//	left behind     a store retained state of a finished lease
	//	stray vote      a lease counted a late vote above its token
	//	after the end   a lease was still active after it had ended
	//	messages        too many messages were sent
	//	progress        after the faults, a client did not get the lock or a store did not vote
	Check string
	At    time.Duration
	Key   string // the lock's key or the resource's name; may be empty
	Text  string
	// Leases are the two leases that [Overlap] compared, the earlier one first. Both are 0 if the
	// violation does not concern a pair of leases.
	Leases [2]int
}

// String describes the violation in one line.
func (v Violation) String() string { return v.At.String() + " " + v.Check + ": " + v.Text }

// Overlap checks that, in a history, only readers held a key at the same time, fencing tokens
// increased, and no resource accepted a stale write. It returns the violations in event order, and
// reports each overlapping pair of leases once. An empty result proves these properties for the
// history, provided that its timestamps are correct.
//
// Each lease needs an Acquires event, and an Asks event if its token order is to be checked.
// Include any Renews, Reckons, Loses, Releases and Dies events. A lease is held from Acquires
// until Loses, Releases, Dies or its last Until, whichever comes first. An Until of 0 is unknown,
// so only those events end the lease. A Token of 0 is unknown and is not checked. If a client did
// not know whether it held the lock, record that it did. Events with equal times are processed in
// the given order. For writes, only Takes is used. Other events may be omitted.
//
// All timestamps must come from one clock, or from clocks that differ by less than the overlaps to
// be detected. A resource may accept an old token until it has seen a newer one; that is not a
// violation.
func Overlap(h History) []Violation {
	j := checker{
		keys: map[string]*keyState{}, leases: map[int]*leaseState{}, highestWrites: map[string]Event{},
		issued: map[clientToken]bool{}, reported: map[[2]int]bool{},
	}
	for _, e := range h {
		if e.At < j.now {
			j.violate(e, "history", "%s is out of order: it follows an event at %v", e, j.now)
		}
		j.now = e.At
		j.event(e)
	}
	return j.found
}

// leaseState is the state of a lease at the current point of the history.
type leaseState struct {
	Event                            // as it was last acquired or renewed
	priorToken          highestToken // highest token that was held when it was requested
	priorExclusiveToken highestToken // likewise, for exclusive leases only
	held                bool         // the lease has been acquired
	ended               bool
}

// heldAt reports whether the lease is held at the given time.
func (l *leaseState) heldAt(t time.Duration) bool { return !l.ended && l.Until > t }

// highestToken is the highest token so far, and its lease.
type highestToken struct {
	token int64
	lease int
}

func (t *highestToken) raise(e Event) {
	if e.Token > t.token {
		*t = highestToken{e.Token, e.Lease}
	}
}

// keyState is the state of a key at the current point of the history.
type keyState struct {
	any, exclusive highestToken  // highest tokens of all leases and of exclusive ones
	tokens         map[int64]int // maps the token of each exclusive lease to its number
	open           []*leaseState // held at the last check
}

// clientToken identifies a token and its owner.
type clientToken struct {
	client int
	token  int64
}

// checker checks a history, event by event.
type checker struct {
	now           time.Duration
	keys          map[string]*keyState
	leases        map[int]*leaseState
	highestWrites map[string]Event // the accepted write with the highest token, by resource
	issued        map[clientToken]bool
	reported      map[[2]int]bool // pairs of leases that were reported
	all           []*leaseState   // every lease that was ever held
	found         []Violation
}

func (j *checker) violate(e Event, check, format string, args ...any) {
	j.violated(e, [2]int{}, check, format, args...)
}

func (j *checker) violated(e Event, leases [2]int, check, format string, args ...any) {
	v := Violation{Check: check, At: e.At, Key: cmp.Or(e.Key, e.Resource), Text: fmt.Sprintf(format, args...), Leases: leases}
	j.found = append(j.found, v)
}

func (j *checker) event(e Event) {
	switch e.What {
	case Asks:
		k := j.key(e.Key)
		if j.leases[e.Lease] != nil {
			j.violate(e, "history", "lease %d is requested twice", e.Lease)
		}
		j.leases[e.Lease] = &leaseState{Event: e, priorToken: k.any, priorExclusiveToken: k.exclusive}
	case Acquires:
		j.onAcquire(e)
	case Renews, Reckons:
		j.onRenew(e)
	case Loses, Releases, Fails:
		if l := j.leases[e.Lease]; l != nil {
			l.ended = true
		}
	case Dies:
		for _, l := range j.all {
			l.ended = l.ended || l.Client == e.Client
		}
	case Takes:
		j.checkWrite(e)
	}
}

func (j *checker) key(name string) *keyState {
	if j.keys[name] == nil {
		j.keys[name] = &keyState{tokens: map[int64]int{}}
	}
	return j.keys[name]
}

func (j *checker) onAcquire(e Event) {
	l, k := j.leases[e.Lease], j.key(e.Key)
	switch {
	case l == nil:
		l = &leaseState{}
		j.leases[e.Lease] = l
	case l.held || l.Key != e.Key || l.Client != e.Client:
		j.violate(e, "history", "lease %d is acquired twice, or with a different client or key than in its request", e.Lease)
	}
	l.Event = e
	l.held, l.ended = true, false
	j.all = append(j.all, l)
	j.issued[clientToken{e.Client, e.Token}] = true
	if e.Token != 0 {
		j.checkToken(l, k, e)
	}
	k.open = append(k.open, l)
	j.checkExclusion(l, e)
}

// checkToken checks the token of a lease against earlier ones.
func (j *checker) checkToken(l *leaseState, k *keyState, e Event) {
	above := l.priorExclusiveToken
	if !l.Shared {
		above = l.priorToken
		if other, exists := k.tokens[e.Token]; exists {
			j.violated(e, [2]int{other, l.Lease}, "unique", "leases %d and %d share token %d", other, l.Lease, l.Token)
		}
		k.tokens[e.Token] = l.Lease
		k.exclusive.raise(e)
	}
	if e.Token <= above.token {
		j.violated(e, [2]int{above.lease, l.Lease}, "order", "lease %d of client %d has token %d, but token %d was held before the acquisition started",
			l.Lease, l.Client, l.Token, above.token)
	}
	k.any.raise(e)
}

func (j *checker) onRenew(e Event) {
	l := j.leases[e.Lease]
	switch {
	case l == nil || !l.held:
		j.violate(e, "history", "lease %d has a %q event but was never acquired", e.Lease, e.What)
		return
	case !l.heldAt(e.At):
		if e.What == Renews {
			j.violate(e, "revival", "lease %d of client %d is renewed after it ended", l.Lease, l.Client)
		}
		l.ended = false
	}
	if e.Token != l.Token {
		j.violate(e, "history", "lease %d has token %d but was acquired with token %d", l.Lease, e.Token, l.Token)
	}
	l.Until = e.Until
	j.checkExclusion(l, e)
}

// checkExclusion checks a lease that is now held, or held for longer, against the others.
func (j *checker) checkExclusion(l *leaseState, e Event) {
	if l.Until == 0 {
		l.Until = math.MaxInt64
	}
	k := j.key(l.Key)
	open := k.open[:0]
	for _, o := range k.open {
		if o == l || o.heldAt(e.At) {
			open = append(open, o)
		}
		pair := [2]int{min(o.Lease, l.Lease), max(o.Lease, l.Lease)}
		overlap := o != l && o.heldAt(e.At) && l.heldAt(e.At)
		bothShared := o.Shared && l.Shared
		if !overlap || bothShared || j.reported[pair] {
			continue
		}
		j.reported[pair] = true
		check := "exclusion"
		if o.Shared || l.Shared {
			check = "sharing"
		}
		j.violated(e, [2]int{o.Lease, l.Lease}, check, "lease %d of client %d and lease %d of client %d both hold %s, until %s and %s",
			o.Lease, o.Client, l.Lease, l.Client, l.Key, formatExpiry(o.Until), formatExpiry(l.Until))
	}
	k.open = open
}

func formatExpiry(t time.Duration) string {
	if t == math.MaxInt64 {
		return "an unknown time"
	}
	return t.String()
}

func (j *checker) checkWrite(e Event) {
	if !j.issued[clientToken{e.Client, e.Token}] {
		j.violate(e, "forged", "%s accepted a write from client %d with token %d, which that client never held", e.Resource, e.Client, e.Token)
	}
	top, seen := j.highestWrites[e.Resource]
	if seen && e.Token < top.Token {
		j.violate(e, "stale", "%s accepted a write from client %d with token %d after one from client %d with token %d",
			e.Resource, e.Client, e.Token, top.Client, top.Token)
	}
	if !seen || e.Token > top.Token {
		j.highestWrites[e.Resource] = e
	}
}
