// Package nullstore implements a [quorum.Store] that grants every lock and provides no mutual
// exclusion. Use it where locking code runs alone, such as in a local tool or an unrelated test.
//
//	locks, err := nullstore.NoLock()
//
// A null store must be the only store of its Locker. It has no lock values and cannot be inspected,
// so Once, Slots, Leader and partitions fail. Use memstore for those.
package nullstore

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// Store grants every lock. Its fencing tokens still increase, so resources that check tokens accept
// the writes. A new Store derives its tokens from the clock. They exceed those of an earlier Store
// or process, unless the clock was set back or that Store issued more than 223,000 tokens per
// second, counting all keys.
//
// A Store keeps only the last token and performs no I/O. [quorum.Combine] rejects it alongside any
// other store, and [quorum.Cluster] always rejects it.
type Store struct {
	name string

	mu   sync.Mutex
	last int64
}

var _ quorum.Store = (*Store)(nil)

// New returns a store that grants every lock.
func New(name string) *Store { return &Store{name: name} }

// NoLock returns a Locker that provides no mutual exclusion.
func NoLock(options ...quorum.Option) (*quorum.Locker, error) {
	return quorum.New(New("null"), options...)
}

// Name implements [quorum.Store].
func (s *Store) Name() string { return s.name }

// Limits implements [quorum.Store].
func (s *Store) Limits() quorum.Limits {
	return quorum.Limits{Reach: quorum.ReachNone, Shares: true}
}

// Acquire implements [quorum.Store]. It always grants the lock. A repair keeps its lease's token,
// and other requests get a new one.
func (s *Store) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if err := ctx.Err(); err != nil {
		return quorum.Grant{}, quorum.Undelivered(err)
	}
	keeps := r.Kind == quorum.KindRepair || (r.Kind == quorum.KindConvert && r.Mode == quorum.ModeShared)
	token := r.Floor
	if !keeps {
		token = s.next(r.Floor)
	}
	return quorum.Grant{Token: token, TTL: r.TTL, Mode: r.Mode, Readers: readers(r.Mode)}, nil
}

// Extend implements [quorum.Store]. It always grants, with the floor as the
// token.
func (s *Store) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if err := ctx.Err(); err != nil {
		return quorum.Grant{}, quorum.Undelivered(err)
	}
	return quorum.Grant{Token: r.Floor, TTL: r.TTL, Mode: r.Mode, Readers: readers(r.Mode)}, nil
}

// Release implements [quorum.Store]. It is a no-op.
func (s *Store) Release(ctx context.Context, _ quorum.Request) error {
	return quorum.Undelivered(ctx.Err())
}

// readers counts only the caller, because the store does not track holders.
func readers(m quorum.Mode) int {
	if m == quorum.ModeShared {
		return 1
	}
	return 0
}

// next returns a token above both the previous token and the one derived from the clock. Other
// stores start new keys at the same rate of 2^26 tokens per five minutes.
func (s *Store) next(floor int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	const period = int64(5 * time.Minute / time.Microsecond)
	now := time.Now().UnixMicro()
	mark := now/period<<26 + now%period<<26/period
	s.last = max(s.last+1, floor, mark)
	return s.last
}
