// Package slowlist provides in-memory stores whose locks take long to list, for the tests of the CLI.
package slowlist

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/stores/memstore"
)

// Numbers of pages, each of which takes a tenth of a second.
const (
	Crowded = 100 // exceeds the timeout of the CLI's quick listing
	Endless = 1 << 30
)

// Store is a store whose locks are listed after pages of unrelated keys.
type Store struct {
	quorum.Store
	quorum.Membership
	mu sync.Mutex
	Faults
	PagesRead int
}

// Faults are the ways in which a Store misbehaves.
type Faults struct {
	EmptyPages int
	StageDelay time.Duration // of reading the stage of a membership change
	ListErr    error
	DownAtPage int                   // if positive, the store fails after it has served that many pages
	Down, Hung func(key string) bool // for inspections of these keys; may be nil
	Lacks      string                // a key whose votes it does not report
}

// AnyKey selects every key for [Faults].
func AnyKey(string) bool { return true }

var errStoreDown = errors.New("connection refused")

// NewStore returns an empty store without faults.
func NewStore(name string) *Store {
	store := memstore.New(name)
	return &Store{Store: store, Membership: store}
}

func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	if f, _ := s.state(0); f.StageDelay > 0 && !delay.Sleep(ctx, f.StageDelay) {
		return nil, ctx.Err()
	}
	return s.Membership.Serves(ctx, r)
}

func (s *Store) Unwrap() quorum.Store { return s.Store }

func (s *Store) state(pages int) (_ Faults, down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.PagesRead += pages
	return s.Faults, s.DownAtPage > 0 && s.PagesRead > s.DownAtPage
}

func (s *Store) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	f, down := s.state(0)
	switch {
	case down || f.Down != nil && f.Down(r.Key):
		return quorum.State{}, errStoreDown
	case f.Hung != nil && f.Hung(r.Key):
		<-ctx.Done()
		return quorum.State{}, ctx.Err()
	}
	state, err := s.Store.(quorum.Inspector).Inspect(ctx, r)
	if r.Key == f.Lacks {
		state.Holders = nil
	}
	return state, err
}

func (s *Store) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	f, down := s.state(1)
	page, _ := strconv.Atoi(from)
	switch {
	case down:
		return quorum.Page{}, errStoreDown
	case f.ListErr != nil:
		return quorum.Page{}, f.ListErr
	case page >= f.EmptyPages:
		all, err := s.Store.(quorum.Lister).List(ctx, r, "")
		slices.Sort(all.Names)
		return all, err
	case !delay.Sleep(ctx, 100*time.Millisecond):
		return quorum.Page{}, ctx.Err()
	}
	return quorum.Page{Next: strconv.Itoa(page + 1)}, nil
}

// Set is a set of stores named a, b and so on. It runs on the fake clock of synctest.
type Set struct {
	*quorum.Locker
	Combined *quorum.CombinedStore
	Stores   []*Store
	t        *testing.T
}

// NewSet returns a set of new stores.
func NewSet(t *testing.T, size int) *Set {
	var stores []*Store
	for i := range size {
		stores = append(stores, NewStore(string(rune('a'+i))))
	}
	return Open(t, stores)
}

// Open returns a set of the given stores, with a majority quorum and a MaxTTL of one hour.
func Open(t *testing.T, stores []*Store) *Set {
	var members []quorum.Store
	for _, store := range stores {
		members = append(members, store)
	}
	combined, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		t.Fatal(err)
	}
	locker, err := quorum.New(combined, quorum.AskOrder(quorum.AllAtOnce), quorum.TTL(time.Hour), quorum.MaxTTL(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locker.Close(context.Background()) })
	return &Set{locker, combined, stores, t}
}

// Hold acquires keys with the votes of all stores, and waits until they are old enough for --spare to check them.
func (s *Set) Hold(keys ...string) {
	for len(keys) > 0 {
		lease, err := s.Acquire(s.t.Context(), keys[0])
		if err != nil {
			s.t.Fatal(err)
		}
		synctest.Wait()
		if status, _ := s.Inspect(writeprobe.Skip(s.t.Context()), keys[0]); !slices.ContainsFunc(status.Stores, lacksVote) {
			keys = keys[1:]
		} else if err := lease.Release(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
}

func lacksVote(s quorum.StoreStatus) bool { return len(s.State.Holders) == 0 }

// Inject sets the faults of the first stores.
func (s *Set) Inject(all ...Faults) {
	for i, f := range all {
		s.Stores[i].mu.Lock()
		s.Stores[i].Faults = f
		s.Stores[i].mu.Unlock()
	}
}

// Thrice returns the same faults for three stores.
func Thrice(f Faults) []Faults { return []Faults{f, f, f} }
