package locklog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Logs are the logs of several processes. The zero value is empty.
type Logs struct {
	leases   map[leaseID]*leaseLog
	interned map[string]string // interned labels and keys
	gaps     []Gap
	from     int64 // the times of the first and last lock events
	to       int64
}

// Gap is a part of a log that is missing or unreadable, and could hide a violation.
type Gap struct {
	Place        // Line is 0 for a whole file
	Text  string // the problem and its remedy
	More  int    // number of further records in the file with the same problem
}

func (g Gap) String() string {
	if g.More > 0 {
		return fmt.Sprintf("%v: %s (and %d more like this)", g.Place, g.Text, g.More)
	}
	return fmt.Sprintf("%v: %s", g.Place, g.Text)
}

// eventKind is the kind of event that a line reports.
type eventKind uint8

const (
	eventAcquired eventKind = iota
	eventStillHeld
	eventEnded
	eventHandedOff // the lease continues in another process
	eventPromoted
	eventDemoted
)

// messages maps the messages that quorum.Log writes about held locks to their kinds. It includes every
// text that a stored log may contain.
var messages = map[string]eventKind{
	"lock acquired": eventAcquired, "lock acquired that its last holder did not release": eventAcquired,
	"lock renewed": eventStillHeld, "lock renewed again": eventStillHeld, "lock not renewed": eventStillHeld, "lock expires soon": eventStillHeld,
	"lock lost": eventEnded, "lock lost before its release": eventEnded, "lock released by Close": eventEnded, "lock released": eventEnded,
	"lock released, but too few stores know": eventEnded, "lock handed over": eventHandedOff,
	"lock promoted": eventPromoted, "lock demoted": eventDemoted,
}

// leaseID identifies a lease.
type leaseID struct{ key, owner string }

// event is an event in a lease, with the line that reports it.
type event struct {
	Place
	kind        eventKind
	shared      bool
	elsewhere   bool // the line reports an earlier release by another process, which had the lease's handle
	token       int64
	at          int64 // Unix time in nanoseconds
	requestedAt int64 // start time of an acquisition
	heldSince   int64 // a time at which the lease had begun, if the line reports how long it was held
	message     string
	holder      string
	errorText   string
}

// mayFollowExpiry reports whether the lease may have expired at any time before the line.
func (m event) mayFollowExpiry() bool {
	return m.errorText != "" || strings.HasPrefix(m.message, "lock lost")
}

// leaseLog collects the lines about one lease.
type leaseLog struct {
	events []event   // all events except those that only show that the lease was held
	seen   *event    // the first line, if it is not the acquisition
	alive  [2]*event // the last lines that show the lease held exclusively and shared; nil means its start
	until  int64     // expiry unless renewed again; 0 if unknown

	confirmed int64 // the last acquisition or successful renewal; 0 if unknown
}

func (l *Logs) addGap(at Place, text string) {
	for i := range l.gaps {
		if g := &l.gaps[i]; g.File == at.File && g.Text == text {
			g.More++
			return
		}
	}
	l.gaps = append(l.gaps, Gap{at, text, 0})
}

// add adds a line about a lock. left is how long the lock would be held without a renewal.
func (l *Logs) add(id leaseID, m event, left time.Duration) {
	if l.from == 0 || m.at < l.from {
		l.from = m.at
	}
	l.to = max(l.to, m.at)
	if l.leases == nil {
		l.leases = map[leaseID]*leaseLog{}
	}
	lease := l.leases[id]
	if lease == nil {
		lease = &leaseLog{events: make([]event, 0, 2)}
		l.leases[id] = lease
	}
	isFirstRead := lease.seen == nil && len(lease.events) == 0
	isEarlier := lease.seen != nil && m.at < lease.seen.at
	if m.kind != eventAcquired && (isFirstRead || isEarlier) {
		lease.seen = &m
	}
	if m.kind == eventAcquired || strings.HasPrefix(m.message, "lock renewed") {
		lease.confirmed = max(lease.confirmed, m.at)
	}
	if m.kind != eventStillHeld {
		lease.events = append(lease.events, m)
	}
	if m.kind == eventEnded {
		return
	}
	if last := &lease.alive[mode(m.shared)]; m.kind != eventAcquired && (*last == nil || m.at > (*last).at) {
		*last = &m
	}
	if left > 0 {
		lease.until = max(lease.until, m.at+int64(left))
	}
}

func mode(shared bool) int {
	if shared {
		return 1
	}
	return 0
}

// span is an interval in which a lease was held in one mode.
type span struct {
	*leaseLog
	key           string
	from, to      event // to is zero if no line reports the end
	certainUntil  int64 // certainly held until this time
	possibleUntil int64 // held until this time if the process was still running
}

// spans returns the intervals in which the lock was held.
func (l *leaseLog) spans(key string) []span {
	for i := range l.events {
		if m := &l.events[i]; m.elsewhere && l.confirmed != 0 {
			m.at = l.confirmed + 1 // the earliest time at which the release can have happened
		}
	}
	slices.SortStableFunc(l.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	var all []span
	begin := func(m event) { all = append(all, span{leaseLog: l, key: key, from: m}) }
	if len(l.events) == 0 || l.events[0].kind != eventAcquired {
		from := l.seen // the acquisition is in a log that is missing or not yet read
		if from == nil {
			from = &l.events[0]
		}
		begin(l.backdated(*from))
	}
	for _, m := range l.events {
		switch {
		case len(all) == 0:
			begin(m)
		case m.kind == eventPromoted || m.kind == eventDemoted:
			all[len(all)-1].end(m)
			begin(m)
		case m.kind == eventEnded && all[len(all)-1].to.at == 0:
			all[len(all)-1].end(m)
		}
	}
	if last := &all[len(all)-1]; last.to.at == 0 {
		last.certainUntil = last.latest().at
		last.possibleUntil = max(last.certainUntil, l.until)
	}
	all[len(all)-1].allowForReleaseElsewhere()
	return all
}

// allowForReleaseElsewhere shortens the time for which a lease with a handle was certainly held. Any process can release
// such a lease, and the holder notices only at its next renewal. For example, quorum acquire renews at 0 s,
// another machine releases at 1 s, a successor starts at 2 s, and quorum acquire logs a loss at 5 s. A real
// overlap leaves the same log, so the time after the last renewal is unclear.
func (s *span) allowForReleaseElsewhere() {
	if i := slices.IndexFunc(s.events, func(m event) bool { return m.kind == eventHandedOff }); i >= 0 {
		s.certainUntil = min(s.certainUntil, max(s.from.at, s.events[i].at, s.confirmed))
	}
}

// backdated moves the first line of a lease whose acquisition is missing to the start of the lease,
// if a later line reports how long it was held. A promotion restarts that count.
func (l *leaseLog) backdated(first event) event {
	i := slices.IndexFunc(l.events, func(m event) bool { return m.kind == eventPromoted || m.heldSince != 0 })
	if i >= 0 && l.events[i].heldSince != 0 {
		first.at = min(first.at, l.events[i].heldSince)
	}
	return first
}

// latest returns the last line that shows that the lock was held.
func (s *span) latest() event {
	if last := s.alive[mode(s.from.shared)]; last != nil && last.at > s.from.at {
		return *last
	}
	return s.from
}

// end closes a span at a line, which may be late: a paused process logs only when it resumes, and
// other processes see a writer's downgrade before it does.
func (s *span) end(m event) {
	s.to, s.certainUntil = m, m.at
	if s.until > 0 {
		s.certainUntil = min(s.certainUntil, s.until)
	}
	if m.kind == eventDemoted {
		s.certainUntil = min(s.certainUntil, s.latest().at)
	}
	s.certainUntil = max(s.certainUntil, s.from.at)
	s.possibleUntil = s.certainUntil
	if m.kind == eventEnded && !m.mayFollowExpiry() { // a release after the last known expiry suggests missing renewals
		s.possibleUntil = max(s.possibleUntil, m.at)
	}
	if s.until == 0 && m.mayFollowExpiry() {
		s.certainUntil = min(s.certainUntil, s.latest().at)
	}
}
