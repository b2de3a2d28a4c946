package waitlist

import (
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/model"
)

// A waiter that has crashed must leave the queue, but the server has no clock by which its entry could expire. A live
// waiter changes its line whenever it polls. If an entry lasts for 3 s and this client reads the same line 3 s apart,
// the waiter therefore counts as gone.

// Seen tracks how long this client has seen each queue entry unchanged. The zero value is ready to
// use.
type Seen struct {
	mu    sync.Mutex
	names map[string]map[string]model.Time
}

// maxNames limits the number of tracked queues. Evicting a queue only delays the removal of its
// dead waiters.
const maxNames = 10_000

// See records a queue that was just read, and returns how long each line has been unchanged. All
// calls must take now from the same clock.
func (s *Seen) See(name, text string, now model.Time) map[string]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.names[name]
	if text == "" {
		delete(s.names, name)
		return nil
	}
	since := make(map[string]model.Time, len(old))
	for line := range strings.SplitSeq(text, "\n") {
		if at, ok := old[line]; ok && at <= now {
			since[line] = at
		} else {
			since[line] = now
		}
	}
	if s.names == nil || len(s.names) >= maxNames {
		s.names = map[string]map[string]model.Time{}
	}
	s.names[name] = since
	return ages(since, now)
}

// Ages returns the ages of the lines that were last passed to See, or nil if there were none.
func (s *Seen) Ages(name string, now model.Time) map[string]time.Duration {
	s.mu.Lock()
	since := s.names[name] // See replaces the map, and never changes it
	s.mu.Unlock()
	return ages(since, now)
}

// Has reports whether the queue had waiters when it was last read.
func (s *Seen) Has(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names[name] != nil
}

func ages(since map[string]model.Time, now model.Time) map[string]time.Duration {
	if since == nil {
		return nil
	}
	all := make(map[string]time.Duration, len(since))
	for line, at := range since {
		all[line] = max(now.Sub(at), 0)
	}
	return all
}
