package election

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// This file decides when a leader steps down for a preferred candidate. Such a candidate announces itself by holding the
// lock KEY#preferred, and the owner of that lock identifies the announcement.
//
// Stepping down has a risk. For example, the preferred candidate crashes ten seconds after each start, and each time
// leaves the election without a leader for a TTL. It therefore announces itself only after a probation. It cannot know
// about its earlier crashes, so a candidate that has seen a handover fail waits much longer before it steps down again.

const (
	probation     = 4 * time.Second // how long a preferred candidate waits before it announces itself
	longProbation = time.Minute     // how long a doubted announcement must last before the leader steps down

	headStart    = 2 * time.Second  // how long a candidate that has stepped down stays out of the election
	absentWithin = 10 * time.Second // if it wins again this soon, the announced candidate has not taken over
	crashWithin  = 2 * time.Minute  // if it succeeds a crashed leader this soon, that may be a crash loop
	crashMemory  = 10 * time.Minute // how long it doubts every announcement in either case
)

// preemption is the cause of a term that ended for a preferred candidate.
type preemption struct{ announcement string }

func (*preemption) Error() string { return "quorum: preempted by a preferred candidate" }

// handover is what a candidate knows about the last time that it gave way to a preferred one.
type handover struct {
	to         string    // the announcement
	at         time.Time // zero once the outcome is known
	doubtUntil time.Time
}

func (h *handover) begin(announcement string) { h.to, h.at = announcement, time.Now() }

// judge records the outcome when the candidate has won the lock again. announcement is the current one.
func (h *handover) judge(announcement string, followsCrash bool) {
	if h.at.IsZero() {
		return
	}
	since := time.Since(h.at)
	absent := announcement == h.to && since < absentWithin
	crashed := followsCrash && since < crashWithin
	if absent || crashed {
		h.doubtUntil = time.Now().Add(crashMemory)
	}
	h.at = time.Time{}
}

// doubts reports whether announcements must last for longProbation. That applies to all of them, because
// each restart of a candidate makes a new one.
func (h *handover) doubts() bool { return time.Now().Before(h.doubtUntil) }

// announce holds KEY#preferred from the end of the probation until ctx is done. A candidate that
// receives no responses could not lead, although its requests may take the lock, so it reads first.
func (c *Candidate[L]) announce(ctx context.Context) {
	for again := delay.Sleep(ctx, probation); again; {
		reading, responded := context.WithCancel(ctx)
		c.WatchOwner(reading, c.Key, func(string) { responded() })
		responded()
		again = ctx.Err() == nil && c.Hold(ctx, c.Key+PreferredSuffix)
	}
}

// awaitPreemption calls end when the leader must step down, and returns when term is done.
func (c *Candidate[L]) awaitPreemption(term context.Context, h handover, end context.CancelCauseFunc) {
	stop := func() bool { return false }
	defer func() { stop() }()
	c.WatchOwner(term, c.Key+PreferredSuffix, func(announcement string) {
		stop()
		switch {
		case announcement == "":
		case h.doubts():
			stop = time.AfterFunc(longProbation, func() { end(&preemption{announcement}) }).Stop
		default:
			end(&preemption{announcement})
		}
	})
}

// yield gives the preferred candidate a head start if a handover has just begun. That is enough, because
// it is ahead in the stores' queues, and polls about once a second if there are none.
func (c *Candidate[L]) yield(ctx context.Context) {
	if c.handover.at.IsZero() {
		return
	}
	waiting, cancel := context.WithTimeout(ctx, headStart)
	defer cancel()
	c.WatchOwner(waiting, c.Key+PreferredSuffix, func(announcement string) {
		if announcement == "" {
			cancel()
		}
	})
}
