// Package waitlist encodes a lock's queue as text, for servers that expose no clock. All decisions
// are left to the model.
//
// The text has no expiry times, because client clocks differ. Instead, each client measures how
// long it has seen a line unchanged, and a waiter changes its line when it polls. A turn or an
// entry has expired once its line has been unchanged for its whole duration. Clients may notice
// this at different times. At worst, a waiter loses its turn and rejoins at its old position: a
// queue can reject votes, but never grants one.
package waitlist

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// version is the first line of the text, so that another format is not misread.
const version = "1"

// Waiter is an entry of the queue, and a line of its text.
type Waiter struct {
	Owner  core.Owner
	Mode   core.Mode
	Ticket int64
	Keep   time.Duration // how long the entry lasts without another request
	Claim  time.Duration // how long a turn lasts
	Beat   int64         // incremented by each request of the waiter
	Turn   string        // None, or the lock's counter when the turn started; prefixed with Answered if a response announced the turn
	Client string        // the client to notify, on servers that cannot broadcast
	text   string        // the line, as it was read
}

// Special values and prefixes of Waiter.Turn.
const (
	None     = "-" // the waiter has no turn
	Notified = "=" // the waiter needs no notification
)

// List is a queue, in order.
type List []Waiter

// String encodes the queue, or returns "" if it is empty. The version is followed by one line per
// waiter: owner, attempt, mode, ticket, keep and claim in µs, beat, turn and an optional client.
func (l List) String() string {
	if len(l) == 0 {
		return ""
	}
	b := append(make([]byte, 0, 96*len(l)), version...)
	for i := range l {
		w := &l[i]
		b = hex.AppendEncode(append(b, '\n'), w.Owner.ID[:])
		for _, n := range [...]int64{int64(w.Owner.Attempt), int64(w.Mode), w.Ticket, w.Keep.Microseconds(), w.Claim.Microseconds(), w.Beat} {
			b = strconv.AppendInt(append(b, ' '), n, 10)
		}
		b = append(append(b, ' '), w.Turn...)
		if w.Client != "" {
			b = append(append(b, ' '), w.Client...)
		}
	}
	return string(b)
}

// Parse decodes the output of String. Errors omit the text, because it contains owner IDs.
func Parse(text string) (l List, err error) {
	if text == "" {
		return nil, nil
	}
	first, rest, _ := strings.Cut(text, "\n")
	if first != version {
		return nil, fmt.Errorf("unsupported queue format, want version %q", version)
	}
	l = make(List, 0, strings.Count(text, "\n"))
	for line := range strings.SplitSeq(rest, "\n") {
		w, ok := parse(line)
		if !ok {
			return nil, fmt.Errorf("queue entry %d is malformed", len(l)+1)
		}
		l = append(l, w)
	}
	return l, nil
}

// maxMicros is the most microseconds that a [time.Duration] can hold.
const maxMicros = math.MaxInt64 / int64(time.Microsecond)

func parse(line string) (w Waiter, ok bool) {
	f := slices.AppendSeq(make([]string, 0, 9), strings.SplitSeq(line, " ")) // unlike Split, this does not allocate
	if len(f) < 8 || len(f) > 9 || len(f[0]) != 2*len(w.Owner.ID) {
		return w, false
	}
	var n [6]int64
	for i, limit := range [len(n)]int64{math.MaxUint32, math.MaxUint8, math.MaxInt64, maxMicros, maxMicros, math.MaxInt64} {
		var err error
		if n[i], err = strconv.ParseInt(f[i+1], 10, 64); err != nil || n[i] < 0 || n[i] > limit {
			return w, false
		}
	}
	_, err := hex.Decode(w.Owner.ID[:], []byte(f[0]))
	w.Owner.Attempt = uint32(n[0])
	w.Mode = core.Mode(n[1])
	w.Ticket = n[2]
	w.Keep, w.Claim = time.Duration(n[3])*time.Microsecond, time.Duration(n[4])*time.Microsecond
	w.Beat = n[5]
	w.Turn = f[7]
	w.text = line
	if len(f) == 9 {
		w.Client = f[8]
	}
	return w, err == nil
}

// Entries converts the queue to model entries at the time now. ages comes from [Seen].
func (l List) Entries(now model.Time, ages map[string]time.Duration) (all []model.Entry) {
	all = slices.Grow(all, len(l))
	for _, w := range l {
		at := now.Add(-ages[w.text])
		e := model.Entry{Owner: w.Owner, Mode: w.Mode, Ticket: w.Ticket, Until: at.Add(w.Keep), Claim: w.Claim}
		if w.Turn != None {
			e.Turn = at.Add(w.Claim)
		}
		all = append(all, e)
	}
	return all
}

// Has reports whether the owner is in the queue.
func (l List) Has(id core.ID) bool { return l.Index(id) >= 0 }

// Index returns the owner's position in the queue, or -1.
func (l List) Index(id core.ID) int {
	for i := range l { // slices.IndexFunc would copy each Waiter
		if l[i].Owner.ID == id {
			return i
		}
	}
	return -1
}

// Without returns the list without the owners for whom gone returns true. The result may share
// its elements with l.
func (l List) Without(gone func([16]byte) bool) List {
	isGone := func(w Waiter) bool { return gone(w.Owner.ID) }
	for len(l) > 0 && isGone(l[0]) { // waiters usually leave at either end, which needs no copy
		l = l[1:]
	}
	for len(l) > 0 && isGone(l[len(l)-1]) {
		l = l[:len(l)-1]
	}
	if slices.ContainsFunc(l, isGone) {
		return slices.DeleteFunc(slices.Clone(l), isGone)
	}
	return slices.Clip(l)
}

// Sort puts the waiters in the order in which they are served.
func (l List) Sort() {
	slices.SortFunc(l, func(a, b Waiter) int {
		return cmp.Or(cmp.Compare(a.Ticket, b.Ticket), slices.Compare(a.Owner.ID[:], b.Owner.ID[:]))
	})
}

// Refresh restores the previous line of each waiter that has no turn and has merely polled again
// soon after its last write. This saves a write.
func (l List) Refresh(before List, ages map[string]time.Duration) {
	for i, w := range l {
		j := before.Index(w.Owner.ID)
		if j < 0 {
			continue
		}
		old := before[j]
		samePlace := w.Owner == old.Owner && w.Ticket == old.Ticket
		noTurn := w.Turn == None && old.Turn == None
		if samePlace && noTurn && ages[w.text] < old.Keep/4 {
			l[i] = old
		}
	}
}

// Last returns the highest ticket. Giving a new waiter a higher one preserves arrival order
// regardless of client clocks. Last returns 0 if the queue is empty or already contains the owner.
func (l List) Last(id core.ID) int64 {
	if len(l) == 0 || l.Has(id) {
		return 0
	}
	return l[len(l)-1].Ticket
}

// Request holds the fields of a request that affect the waiter's entry.
type Request struct {
	Owner  core.Owner
	Keep   time.Duration
	Client string
}

// After returns the list that corresponds to rec and state after a decision of the model. req is
// nil unless the request waits in the queue.
func (l List) After(rec *model.Record, state *model.KeyState, req *Request) (all List) {
	all = slices.Grow(all, len(state.Queue))
	counter := state.Counter
	if !state.Known {
		counter = rec.Step << core.StepBits
	}
	for _, e := range state.Queue {
		w := Waiter{Turn: None}
		if i := l.Index(e.Owner.ID); i >= 0 {
			w = l[i]
		}
		isSender := req != nil && req.Owner == e.Owner
		if isSender {
			w.Keep, w.Client = req.Keep, req.Client
			w.Beat++
		}
		switch {
		case e.Turn == 0:
			w.Turn = None
		case isSender:
			w.Turn = Notified + strconv.FormatInt(counter, 10)
		case w.Turn == None:
			w.Turn = strconv.FormatInt(counter, 10)
		}
		w.Owner, w.Mode, w.Ticket, w.Claim = e.Owner, e.Mode, e.Ticket, e.Claim
		all = append(all, w)
	}
	return all
}

// Told reports whether the waiter must be notified of its turn, and returns the lock's counter at
// the start of the turn.
func (w *Waiter) Told() (counter int64, ok bool) {
	counter, err := strconv.ParseInt(w.Turn, 10, 64)
	return counter, err == nil
}
