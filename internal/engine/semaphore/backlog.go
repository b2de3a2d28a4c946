package semaphore

import (
	"sync/atomic"
	"time"
)

// This file lets a backlog drain, however many processes share it. While every slot has waiters, a search of 20 slots
// takes 20 requests and finds nothing, whereas a grant from a queue takes about five. If each process searched, the stores
// would be too busy to hand over the slots, and the backlog would sustain itself. A Locker that has met other waiters
// therefore sends its calls straight to a queue, where they stay for as long as the waiters ahead should take.

const (
	// backlogMemory spans the pauses between the calls of a process that makes only a few of them.
	backlogMemory = 5 * time.Second
	// SlowSearch is the time after which a search assumes that a backlog has slowed the stores. Its call then joins a
	// queue, which shows whether that is so.
	SlowSearch = slotWait / 4
)

// Backlog remembers that a semaphore has had a backlog. The zero value has seen none. It is safe for concurrent use.
type Backlog struct{ seen atomic.Pointer[time.Time] }

// Record notes a sign of a backlog: waiters ahead of a call, or the end of an outage.
func (b *Backlog) Record() { b.seen.Store(new(time.Now())) }

// Clear notes that a call has found a free slot. Without it, the calls that skip their search would keep meeting in the
// queue of a slot that stays held, and take each other for a backlog.
func (b *Backlog) Clear() { b.seen.Store(nil) }

// IsLikely reports whether there has been such a sign recently.
func (b *Backlog) IsLikely() bool {
	seen := b.seen.Load()
	return seen != nil && time.Since(*seen) < backlogMemory
}

// QueueWait returns how much longer than [BriefWait] a call stays in the queue of a slot for the waiters ahead of it.
func QueueWait(ahead int) time.Duration { return time.Duration(ahead) * slotWait / 2 }
