//go:build linux

package main

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/creack/pty"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/stores/memstore"
)

// Numbers of pages, each of which takes a tenth of a second.
const (
	crowded = 100 // exceeds countTimeout
	endless = 1 << 30
)

// sharedStore is a store whose locks are listed after pages of unrelated keys.
type sharedStore struct {
	quorum.Store
	quorum.Membership
	mu sync.Mutex
	faults
	pagesRead int
}

// faults are the ways in which a sharedStore misbehaves.
type faults struct {
	emptyPages int
	stageDelay time.Duration // of reading the stage of a membership change
	listErr    error
	downAtPage int                   // if positive, the store fails after it has served that many pages
	down, hung func(key string) bool // for inspections of these keys; may be nil
	lacks      string                // a key whose votes it does not report
}

func anyKey(string) bool { return true }

var errStoreDown = errors.New("connection refused")

func newSharedStore(name string) *sharedStore {
	store := memstore.New(name)
	return &sharedStore{Store: store, Membership: store}
}

func (s *sharedStore) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	if f, _ := s.state(0); f.stageDelay > 0 && !delay.Sleep(ctx, f.stageDelay) {
		return nil, ctx.Err()
	}
	return s.Membership.Serves(ctx, r)
}

func (s *sharedStore) Unwrap() quorum.Store { return s.Store }

func (s *sharedStore) state(pages int) (_ faults, down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pagesRead += pages
	return s.faults, s.downAtPage > 0 && s.pagesRead > s.downAtPage
}

func (s *sharedStore) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	f, down := s.state(0)
	switch {
	case down || f.down != nil && f.down(r.Key):
		return quorum.State{}, errStoreDown
	case f.hung != nil && f.hung(r.Key):
		<-ctx.Done()
		return quorum.State{}, ctx.Err()
	}
	state, err := s.Store.(quorum.Inspector).Inspect(ctx, r)
	if r.Key == f.lacks {
		state.Holders = nil
	}
	return state, err
}

func (s *sharedStore) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	f, down := s.state(1)
	page, _ := strconv.Atoi(from)
	switch {
	case down:
		return quorum.Page{}, errStoreDown
	case f.listErr != nil:
		return quorum.Page{}, f.listErr
	case page >= f.emptyPages:
		all, err := s.Store.(quorum.Lister).List(ctx, r, "")
		slices.Sort(all.Names)
		return all, err
	case !delay.Sleep(ctx, 100*time.Millisecond):
		return quorum.Page{}, ctx.Err()
	}
	return quorum.Page{Next: strconv.Itoa(page + 1)}, nil
}

// sharedSet is a set of sharedStores named a, b and so on. It runs on the fake clock of synctest.
type sharedSet struct {
	*session
	t      *testing.T
	stores []*sharedStore
}

func newSharedSet(t *testing.T, size int) *sharedSet {
	set := &sharedSet{t: t}
	for i := range size {
		set.stores = append(set.stores, newSharedStore(string(rune('a'+i))))
	}
	all := set.open(set.stores)
	set.session = &session{Locker: all.locker, set: all, store: all.store}
	return set
}

func (s *sharedSet) open(stores []*sharedStore) *storeSet {
	var members []quorum.Store
	for _, store := range stores {
		members = append(members, store)
	}
	combined, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		s.t.Fatal(err)
	}
	locker, err := quorum.New(combined, quorum.AskOrder(quorum.AllAtOnce), quorum.TTL(time.Hour), quorum.MaxTTL(time.Hour))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = locker.Close(context.Background()) })
	return &storeSet{Set: &storeset.Set{DSNs: make([]string, len(stores))}, store: combined, locker: locker, maxTTL: time.Hour, strategy: quorum.Consensus()}
}

// hold acquires keys with the votes of all stores, and waits until they are old enough for --spare to check them.
func (s *sharedSet) hold(keys ...string) {
	for len(keys) > 0 {
		lease, err := s.Acquire(s.t.Context(), keys[0])
		if err != nil {
			s.t.Fatal(err)
		}
		synctest.Wait()
		if status, _ := s.Inspect(writeprobe.Skip(s.t.Context()), keys[0]); !view.LacksVotes(status) {
			keys = keys[1:]
		} else if err := lease.Release(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
}

// inject sets the faults of the first stores.
func (s *sharedSet) inject(all ...faults) {
	for i, f := range all {
		s.stores[i].mu.Lock()
		s.stores[i].faults = f
		s.stores[i].mu.Unlock()
	}
}

// expectText checks that text contains all parts, except those that begin with an exclamation mark,
// which it must not contain.
func expectText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if plain, absent := strings.CutPrefix(part, "!"); strings.Contains(text+unwrapped(text), plain) == absent {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func thrice(f faults) []faults { return []faults{f, f, f} }

func TestALongListingShowsItsProgressOnlyOnATerminal(t *testing.T) {
	screen, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	defer terminal.Close()
	for name, tc := range map[string]struct {
		file  *os.File
		pages int
		want  string
	}{
		"long":  {terminal, crowded, `^(quorum: still listing the locks \(\d+s elapsed\)\n)+$`},
		"short": {terminal, 5, "^$"},
		"piped": {nil, crowded, "^$"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := newSharedSet(t, 3)
				set.inject(thrice(faults{emptyPages: tc.pages})...)
				stderr := &fileBuffer{file: tc.file}
				if list, err := listWithProgress(t.Context(), set.Locker, 0, stderr); err != nil || !list.Complete {
					t.Errorf("got %+v, %v", list, err)
				}
				if !regexp.MustCompile(tc.want).MatchString(stderr.String()) {
					t.Errorf("got %q, want a match for %s", stderr, tc.want)
				}
			})
		})
	}
}

// fileBuffer is a buffer that has the descriptor of a file.
type fileBuffer struct {
	buffer
	file *os.File
}

func (b *fileBuffer) Fd() uintptr { return b.file.Fd() }
