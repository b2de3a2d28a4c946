package memstore

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// Store is an in-memory [quorum.Store]. It is safe for concurrent use, starts no goroutines and
// needs no Close. It coordinates only one process, so it cannot be combined with networked stores.
//
// An idle key is dropped about ten minutes after its last lease ends. Each call drops a few keys,
// so a store that receives no calls frees no memory.
type Store struct {
	*modelstore.Store
	memory *memory
}

// servers gives each store in this process a distinct server ID.
var servers atomic.Int64

// Option configures a [Store].
type Option func(*settings)

type settings struct {
	clock     clock.Clock
	forgetful bool
}

// WithClock sets the store's clock. The default is [clock.Default]. The store's time starts at the
// wall time of its creation and advances with this clock.
func WithClock(c clock.Clock) Option { return func(s *settings) { s.clock = c } }

// Forgetful makes the store report in its Limits that it may lose acknowledged writes, like a
// server without persistence. Use it in tests with [Store.Restart].
func Forgetful() Option { return func(s *settings) { s.forgetful = true } }

// New returns an empty store with the given name. It needs no initial quarantine and grants locks
// immediately.
func New(name string, options ...Option) *Store {
	set := settings{clock: clock.Default()}
	for _, o := range options {
		if o != nil {
			o(&set)
		}
	}
	server := "memory/" + strconv.FormatInt(servers.Add(1), 10)
	limits := quorum.Limits{
		MinTTL:  time.Millisecond,
		Grain:   time.Microsecond,
		Reach:   quorum.ReachProcess,
		Shares:  true,
		Watches: true,
		Queues:  true,
		Forgets: set.forgetful,
	}
	m := newMemory(name, server, set.clock)
	return &Store{Store: modelstore.New(name, limits, server, m), memory: m}
}

// Restart simulates a server restart in tests. The store retains its data only if keep is true. In
// either case it cannot know what it has lost, so its next request starts a quarantine. A set ends
// that quarantine only for a [Forgetful] store.
func (s *Store) Restart(keep bool) { s.memory.restart(keep) }

var _ quorum.Lister = (*Store)(nil)

// List implements [quorum.Lister]. It returns all names in one page.
func (s *Store) List(context.Context, quorum.Request, string) (quorum.Page, error) {
	m := s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	var page quorum.Page
	for key, e := range m.names {
		if len(e.state.Votes) > 0 {
			page.Names = append(page.Names, key)
		}
	}
	return page, nil
}

var _ quorum.CounterScanner = (*Store)(nil)

// HighestCounter implements [quorum.CounterScanner].
func (s *Store) HighestCounter(context.Context, quorum.Request) (int64, error) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	var highest int64
	for _, e := range s.memory.names {
		highest = max(highest, e.state.Counter)
	}
	return highest, nil
}

// Opener returns the [quorum.Opener] for DSNs such as memory://name. Stores that one Opener opens
// from the same DSN share their locks, and the data lives as long as the Opener. Different Openers
// share nothing. The only parameter is name.
func Opener() quorum.Opener {
	var mu sync.Mutex
	made := map[string]*Store{}
	return quorum.Opener{
		Schemes: []string{"memory"},
		Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
			for field := range dsn.Query() {
				if field != "name" {
					return nil, fmt.Errorf("%w: unknown parameter %q in memory DSN; only name is supported", quorum.ErrInvalidOption, field)
				}
			}
			name := dsn.Query().Get("name")
			mu.Lock()
			defer mu.Unlock()
			if made[name] == nil {
				made[name] = New(name)
			}
			return made[name], nil
		},
	}
}
