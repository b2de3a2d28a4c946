package main

import "sync"

// claim is what a holder has been granted.
type claim struct {
	keys   []string
	shared bool
	limit  int // of the holders of each key that are not readers
}

func exclusive(keys ...string) claim { return claim{keys: keys, limit: 1} }

// holders detects overlapping holders independently of the library.
type holders struct {
	mu               sync.Mutex
	readers, writers map[string]int
}

// enter adds a holder and reports whether it is compatible with the others.
func (h *holders) enter(c claim) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(c, 1)
	for _, key := range c.keys {
		mixed := h.writers[key] > 0 && h.readers[key] > 0
		if mixed || h.writers[key] > c.limit {
			return false
		}
	}
	return true
}

func (h *holders) leave(c claim) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(c, -1)
}

func (h *holders) add(c claim, n int) {
	if h.readers == nil {
		h.readers, h.writers = map[string]int{}, map[string]int{}
	}
	for _, key := range c.keys {
		if c.shared {
			h.readers[key] += n
		} else {
			h.writers[key] += n
		}
	}
}
