package modelstore

import "sync"

// A server that is restored from a backup has lost the votes granted since, and does not announce that. A client can
// notice it by remembering how far the server had come: if it has seen write 900, a response from write 500 proves a
// loss.

// Position is a point in a server's history. It increases with every write, and decreases only
// when an older state, such as a backup, is restored.
type Position struct {
	Life  int64  // generation: the number of detected data losses; stored in the record
	Index uint64 // the server's own count of writes
}

// Before reports whether p is an older position than q.
func (p Position) Before(q Position) bool {
	return p.Life < q.Life || (p.Life == q.Life && p.Index < q.Index)
}

// History tracks the latest position of a server that this client has observed. The zero value is
// ready to use.
type History struct {
	mu       sync.Mutex
	furthest Position
}

// Furthest returns the furthest position.
func (h *History) Furthest() Position {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.furthest
}

// Add records an observed position.
func (h *History) Add(p Position) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.furthest.Before(p) {
		h.furthest = p
	}
}
