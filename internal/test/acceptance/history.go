//go:build unix

package acceptance

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/quorumsim"
)

// Hold is an interval in which a client certainly considered itself the holder. It uses the
// machine's clock, so intervals from different processes are comparable.
type Hold struct {
	From, Until clock.Instant
	Token       int64
	By          string
	Shared      bool // held as a reader
}

// History checks the intervals that the holders of one lock reported. Unlike a [CriticalSection], it
// tolerates a process that pauses for longer than its lease.
type History struct {
	mu    sync.Mutex
	holds []Hold
	by    map[string]int
}

// Add records a hold. They may come in any order.
func (h *History) Add(hold Hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.by == nil {
		h.by = map[string]int{}
	}
	h.holds = append(h.holds, hold)
	h.by[hold.By]++
}

// Holds returns how many times a client held the lock.
func (h *History) Holds(by string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.by[by]
}

// Check fails the test if a writer overlapped with another holder or if a fencing token failed to
// increase; readers may share a token. It returns the number of holds and the longest gap between
// them after since.
func (h *History) Check(t *testing.T, since clock.Instant) (holds int, pause time.Duration) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	slices.SortFunc(h.holds, func(a, b Hold) int { return int(a.From - b.From) })
	for _, v := range violations(h.holds) {
		t.Error(v)
		for _, lease := range v.Leases {
			if lease > 0 {
				t.Logf("lease %d: %+v", lease, h.holds[lease-1])
			}
		}
	}
	for i, now := range h.holds {
		if i > 0 && now.From > since {
			pause = max(pause, now.From.Sub(max(since, h.holds[i-1].Until)))
		}
	}
	return len(h.holds), pause
}

// violations returns the violations in holds, which must be sorted by start time.
func violations(holds []Hold) []quorumsim.Violation {
	var history quorumsim.History
	for i, h := range holds {
		e := quorumsim.Event{At: time.Duration(h.From), What: quorumsim.Asks, Client: i, Key: "the lock", Lease: i + 1, Shared: h.Shared}
		history = append(history, e)
		e.What = quorumsim.Acquires
		e.Token = h.Token
		e.Until = time.Duration(h.Until) + 1 // a Hold includes its end
		history = append(history, e)
	}
	return quorumsim.Overlap(history)
}
