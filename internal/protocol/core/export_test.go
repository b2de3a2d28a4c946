package core

import "github.com/quorumlock/quorum/clock"

// Notices returns and clears the pending notices.
func (l *Lease) Notices() []Notice { return l.AppendNotices(nil) }

// Stalled reports whether an undecided attempt awaits no response, so that only its
// deadline would end it.
func (q *Quorum) Stalled() bool {
	return q.phase == PhaseAcquiring && q.membersWhere(func(m *member) bool {
		confirming := m.vote == granted && m.responseDue()
		return m.awaited() || confirming
	}) == 0
}

// BackfillAt returns when the next backfill is due.
func (q *Quorum) BackfillAt() clock.Instant { return q.backfillAt() }
