package core

// Scratch is memory that a state machine needs only during an event or while calls are in flight. A process may hold
// 100,000 leases, of which only a few hundred are being renewed at a time. Its driver therefore lends a Scratch to a
// lease for each event. The lease takes an inFlight for each store from it, and gives those back once it has no call in
// flight or scheduled.
type Scratch struct {
	calls   []Call
	notices []Notice
	spare   []*inFlight // zeroed and free to use
}

// maxSpare is the number of inFlight values that a Scratch caches. Responses arrive in bursts, in
// which many leases take values and then return them.
const maxSpare = 128

// Borrow lends r to l for one event, until [Lease.Return]. It reports whether l was idle, in which
// case l has discarded its [Latency] and the driver must set it again.
func (l *Lease) Borrow(r *Scratch) (wasIdle bool) { return l.q.borrow(r) }

// Return ends the loan and returns the calls to make now. They are part of the Scratch, so
// they are valid until it is lent again.
func (l *Lease) Return() []Call { return l.q.returnScratch() }

func (q *Quorum) borrow(r *Scratch) (wasIdle bool) {
	q.scratch = r
	if q.members[0].inFlight != nil { // either all members have one or none has, so the first stands for all
		return false
	}
	for i := range q.members {
		if last := len(r.spare) - 1; last >= 0 {
			q.members[i].inFlight, r.spare = r.spare[last], r.spare[:last]
		} else {
			q.members[i].inFlight = &inFlight{}
		}
	}
	return true
}

func (q *Quorum) returnScratch() []Call {
	r := q.scratch
	if q.membersWhere((*member).active) == 0 {
		for i := range q.members {
			t := q.members[i].inFlight
			*t = inFlight{}
			if len(r.spare) < maxSpare {
				r.spare = append(r.spare, t)
			}
			q.members[i].inFlight = nil
		}
	}
	q.scratch = nil
	calls := r.calls
	r.calls, r.notices = calls[:0], r.notices[:0]
	return calls
}

// active reports whether the member needs its inFlight.
func (m *member) active() bool {
	return !m.available() || m.releaseDue || m.vote.unanswered()
}

// The Append methods let a driver collect the output of each event in a reusable slice.

// Calls returns and clears the calls to send now.
func (q *Quorum) Calls() []Call {
	calls := q.scratch.calls
	q.scratch.calls = nil
	return calls
}

// AppendCalls is like Calls but appends to calls.
func (q *Quorum) AppendCalls(calls []Call) []Call {
	calls = append(calls, q.scratch.calls...)
	q.scratch.calls = q.scratch.calls[:0]
	return calls
}

// AppendCalls is like Calls but appends to calls.
func (l *Lease) AppendCalls(calls []Call) []Call { return l.q.AppendCalls(calls) }

func (l *Lease) emit(n Notice) { l.q.scratch.notices = append(l.q.scratch.notices, n) }

// AppendNotices appends the pending notices to notices and clears them.
func (l *Lease) AppendNotices(notices []Notice) []Notice {
	r := l.q.scratch
	notices = append(notices, r.notices...)
	r.notices = r.notices[:0]
	return notices
}

// AppendCalls is like Calls but appends to calls.
func (rc *Recovery) AppendCalls(calls []Call) []Call {
	calls = append(calls, rc.calls...)
	rc.calls = rc.calls[:0]
	return calls
}
