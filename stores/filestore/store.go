package filestore

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/opener"
)

// minTTL leaves time for a call that has to wait for the disk.
const minTTL = 10 * time.Millisecond

// Store is a [quorum.Store] in a directory. It is safe for concurrent use, and any number of
// Stores in any number of processes may share a directory.
type Store struct {
	*modelstore.Store
	dir *directory
}

var (
	_ quorum.Adviser   = (*Store)(nil)
	_ quorum.HighWater = (*Store)(nil)
	_ quorum.Inspector = (*Store)(nil)
)

// Option configures [New].
type Option struct{ apply func(*machine) }

// WithClock replaces the machine's clock in tests. All processes that use the directory must share
// the clock, which rules out the per-process [clock.Go].
func WithClock(c clock.Clock) Option {
	return Option{func(m *machine) { m.clock = c }}
}

// New opens a store with the given name in dir. It creates dir and its parents with mode 0700 if
// they are missing. Existing locks are unaffected.
//
// The directory must be owned by this user, in which case files have mode 0600, or by root and one
// of this user's groups with read, write and execute permission, in which case files belong to
// that group and have mode 0660. World-writable directories and symbolic links are rejected. If
// the directory was emptied, or contains files but no record, the store assumes data loss and
// starts in quarantine.
//
// The Store keeps two or three files open until [Store.Close]. Child processes do not inherit them.
func New(name, dir string, opts ...Option) (*Store, error) {
	m, err := thisMachine()
	if err != nil {
		return nil, fmt.Errorf("file store %s: %w", name, err)
	}
	return newStore(m, name, dir, opts...)
}

func newStore(m *machine, name, dir string, opts ...Option) (*Store, error) {
	if name == "" || dir == "" {
		return nil, fmt.Errorf("%w: a file store needs a name (%q) and a directory (%q)", quorum.ErrInvalidOption, name, dir)
	}
	for _, o := range opts {
		if o.apply == nil {
			return nil, fmt.Errorf("%w: zero Option; create options with this package's functions", quorum.ErrInvalidOption)
		}
		o.apply(m)
	}
	d, err := openDirectory(name, dir, m)
	if err != nil {
		return nil, fmt.Errorf("file store %s in %s: %w", name, dir, err)
	}
	limits := quorum.Limits{
		MinTTL: minTTL,
		Grain:  time.Microsecond,
		Reach:  quorum.ReachHost,
		Shares: true,
	}
	return &Store{modelstore.New(name, limits, m.identity(d.opened), d), d}, nil
}

// Advice returns a sentence for each unsafe property of the directory. It is empty for a local
// directory on a common file system.
func (s *Store) Advice() []string { return slices.Clone(s.dir.advice) }

// Close waits for the current call and closes the store's files. Leases remain until they expire.
// Subsequent calls fail, except for Close, which is a no-op.
func (s *Store) Close() error {
	s.dir.mu <- struct{}{}
	defer func() { <-s.dir.mu }()
	if s.dir.closed {
		return nil
	}
	return s.dir.close()
}

// Opener returns the [quorum.Opener] of DSNs of the form
// file:/path/of/the/directory. The only parameter is name.
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"file"}, Open: openDSN}
}

func openDSN(_ context.Context, dsn *url.URL) (quorum.Store, error) {
	name, path, err := opener.LocalPath(dsn, "directory")
	if err != nil {
		return nil, err
	}
	store, err := New(name, path)
	if err != nil {
		return nil, err // avoids a nil *Store in a non-nil interface
	}
	return store, nil
}
