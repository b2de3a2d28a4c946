package status

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// No single store knows which locks are held. For example, A lists a key that has only a leftover vote there, and omits
// one that is held in B and C. A search therefore lists the keys of every store, and inspects each key once in all stores.

// Search collects the keys that have a holder in any store. T describes one key.
type Search[T any] struct {
	Limit  int     // if positive, the search stops once it has found more keys than this
	Failed []error // by leaf: why the store is no longer queried
	// Inspect queries the stores that have no error in skip. It returns each store's error by leaf.
	Inspect func(ctx context.Context, key string, skip []error) (result T, held bool, errs []error)

	mu    sync.Mutex
	seen  map[string]bool // keys that some store has listed
	found []T
}

// Found returns the results in no particular order. Call it after every Walk has returned.
func (s *Search[T]) Found() []T { return s.found }

// inspectConcurrency is the number of keys per store that are inspected concurrently.
const inspectConcurrency = 32

// Walk searches the keys of one store, page by page. It may run concurrently for several stores.
// page returns the keys from a cursor on, and the next cursor, which is empty after the last page.
func (s *Search[T]) Walk(ctx context.Context, page func(from string) (keys []string, next string, err error)) error {
	for from := ""; ; {
		keys, next, err := page(from)
		if err != nil {
			return err
		}
		for batch := range slices.Chunk(s.unseen(keys), inspectConcurrency) {
			if s.full() {
				return nil
			}
			s.inspectAll(ctx, batch)
		}
		from = next
		if from == "" || s.full() {
			return nil
		}
	}
}

func (s *Search[T]) full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Limit > 0 && len(s.found) > s.Limit
}

// unseen returns the keys that no store has listed yet.
func (s *Search[T]) unseen(keys []string) (fresh []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = map[string]bool{}
	}
	for _, key := range keys {
		if !s.seen[key] {
			s.seen[key] = true
			fresh = append(fresh, key)
		}
	}
	return fresh
}

// inspectAll inspects keys in all stores and keeps those with a holder. A store that times out is
// not queried again, because it would delay every key.
func (s *Search[T]) inspectAll(ctx context.Context, keys []string) {
	s.mu.Lock()
	failed := slices.Clone(s.Failed)
	s.mu.Unlock()
	var all sync.WaitGroup
	for _, key := range keys {
		all.Go(func() {
			result, held, errs := s.Inspect(ctx, key, failed)
			s.mu.Lock()
			defer s.mu.Unlock()
			for i, err := range errs {
				if _, ok := errors.AsType[*fanout.TimeoutError](err); ok {
					s.Failed[i] = err
				}
			}
			if held {
				s.found = append(s.found, result)
			}
		})
	}
	all.Wait()
}
