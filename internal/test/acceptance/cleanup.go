package acceptance

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// CounterCleanup tests stores that delete the counters of idle locks. Goroutines acquire and release
// locks while counters are continuously deleted. Fencing tokens must never repeat or decrease.
type CounterCleanup struct {
	Clients []quorum.Store // of one store
	Workers int
	Rounds  int                                         // per worker
	Request func(worker, round int) quorum.Request      // an acquisition
	Clean   func(t *testing.T) (deleted int, err error) // makes counters idle, and deletes them
}

// Run runs the test.
func (c CounterCleanup) Run(t *testing.T) {
	var mu sync.Mutex
	last := map[string]int64{}
	grants, deleted := 0, 0
	stop := make(chan struct{})
	var cleaner, workers sync.WaitGroup
	cleaner.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			n, err := c.Clean(t)
			if err != nil {
				t.Errorf("Clean: %v", err)
				return
			}
			deleted += n
		}
	})
	for worker := range c.Workers {
		client := c.Clients[worker%len(c.Clients)]
		workers.Go(func() {
			for round := range c.Rounds {
				r := c.Request(worker, round)
				g, err := client.Acquire(t.Context(), r)
				if err != nil {
					if !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("acquire: %v", err)
					}
					continue
				}
				mu.Lock() // while the lock is held, so that tokens are recorded in order
				if g.Token <= last[r.Key] {
					t.Errorf("%s: token %d after %d", r.Key, g.Token, last[r.Key])
				}
				last[r.Key] = g.Token
				grants++
				mu.Unlock()
				if err := client.Release(t.Context(), r); err != nil {
					t.Errorf("release: %v", err)
				}
			}
		})
	}
	workers.Wait()
	close(stop)
	cleaner.Wait()
	if grants == 0 || deleted == 0 {
		t.Errorf("got %d grants and %d deleted counters, want some of each", grants, deleted)
	}
	t.Logf("%d grants, %d counters deleted", grants, deleted)
}

// ValueExpiry tests that lock values expire and are removed in stores without server-side code, where
// only client clocks determine expiry.
type ValueExpiry struct {
	Store interface {
		quorum.Store
		quorum.ValueStore
		quorum.Lister
	}
	Request func(key string) quorum.Request // with an owner
	Advance func(time.Duration)             // moves the store's clock
	Clean   func()                          // starts removing expired values
}

// Run runs the test.
func (x ValueExpiry) Run(t *testing.T) {
	swap := func(key string, keep time.Duration, old, put, want string) {
		t.Helper()
		r := x.Request(key)
		r.Keep = keep
		now, complete, err := x.Store.SwapValue(t.Context(), r, old, put)
		if now != want || !complete || err != nil {
			t.Errorf("SwapValue(%q, %q) of %s = %q, %v, %v, want %q", old, put, key, now, complete, err, want)
		}
	}
	const brief, long = time.Hour, 50 * time.Hour
	for _, key := range []string{"a", "b", "c"} {
		swap(key, brief, "", "old", "old")
	}
	swap("d", long, "", "new", "new")
	x.Advance(brief - time.Minute)
	MustAcquire(t, x.Store, x.Request("lock")) // the store learns the time
	swap("a", brief, "", "", "old")
	x.Advance(20 * time.Minute)
	MustAcquire(t, x.Store, x.Request("lock 2"))
	swap("a", brief, "", "", "")
	swap("b", brief, "", "", "")
	swap("b", brief, "old", "newer", "")
	swap("b", brief, "", "new", "new")
	swap("d", brief, "", "", "new")
	Await(t, "expired values to be removed", func() bool {
		x.Clean()
		page, err := x.Store.ListValues(t.Context(), x.Request(""), "")
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(page.Names)
		return slices.Equal(page.Names, []string{"b", "d"})
	})
	swap("d", brief, "new", "newest", "newest")
	page, err := x.Store.List(t.Context(), x.Request(""), "")
	if err != nil || slices.Contains(page.Names, "d") {
		t.Errorf("List = %q, %v; want it to omit d, which has only a value", page.Names, err)
	}
}
