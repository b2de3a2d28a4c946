package config_test

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/storetest"
)

// A new set applies only to the stores configured in the same source.
func TestNewStoresApplyOnlyToStoresFromTheSameSource(t *testing.T) {
	machine := filepath.Join(t.TempDir(), "stores")
	defer config.SetSystemFile(machine)()
	put := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	newFile := filepath.Join(filepath.Dir(machine), "new-stores")
	own := write(t, "locks.yaml", "own: redis://x\nmoving: {stores: redis://y, new_stores: redis://z}\nreports: {ttl: 30s}\n")
	for _, c := range []struct {
		machine, newFile, settings string // contents of the system-wide files; empty if absent
		path, environ, resource    string
		want                       string // the stores of the new set
	}{
		{"redis://a", "redis://b\n", "", "", "", "default", "redis://b"},
		{"redis://a", "# none\n", "", "", "", "default", ""},
		{"redis://a", "", "", "", "", "default", ""},
		{"redis://a", "redis://b\n", "", own, "", "reports", "redis://b"},
		{"redis://a", "redis://b\n", "", own, "", "own", ""},
		{"redis://a", "redis://b\n", "", own, "", "moving", "redis://z"},
		{"redis://a", "redis://b\n", "", own, "QUORUM_MOVING_NEW_STORES=", "moving", ""},
		{"redis://a", "redis://b\n", "", "", "QUORUM_NEW_STORES=redis://c", "default", "redis://c"},
		{"redis://a", "redis://b\n", "", "", "QUORUM_STORES=redis://d", "default", ""},
		{"redis://a", "redis://b\n", "", "", "QUORUM_STORES=redis://d QUORUM_NEW_STORES=redis://e,redis://f", "default", "redis://e redis://f"},
		{"redis://a", "", "new_stores: [redis://g, redis://h]\n", "", "", "default", "redis://g redis://h"},
		{"", "redis://b\n", "stores: redis://i\n", "", "", "default", "redis://b"},
		{"", "redis://b\n", "stores: redis://i\nnew_stores: redis://j\n", "", "", "default", "redis://j"},
		{"", "", "stores: redis://i\nnew_stores: []\n", "", "", "default", ""},
		{"", "", "stores: redis://i\nnew_stores:\n", "", "", "default", ""},
		{"", "", "stores: redis://i\nnew_stores: redis://j\n", "", "QUORUM_STORES=redis://d", "default", ""},
		{"redis://a", "redis://b\n", "", "", "QUORUM_HELD=set:new_stores=redis%3A%2F%2Fk QUORUM_STORES=redis://d", "default", "redis://k"},
		{"redis://a", "redis://b\n", "", "", "QUORUM_HELD=exclusive:1:k QUORUM_STORES=redis://d", "default", ""},
	} {
		for path, text := range map[string]string{machine: c.machine, newFile: c.newFile, machine + ".yaml": c.settings} {
			_ = os.Remove(path)
			if text != "" {
				put(path, text)
			}
		}
		s, unread, err := config.Read(c.path, c.resource, strings.Fields(c.environ))
		if err != nil || len(unread) > 0 {
			t.Errorf("%+v: %v, unread %v", c, err, unread)
			continue
		}
		got := ""
		if next := s.Next(); next != nil {
			stores, err := next.Stores()
			if err != nil {
				t.Error(err)
			}
			got = strings.Join(stores, " ")
		}
		if got != c.want {
			t.Errorf("%+v: got new stores %q", c, got)
		}
	}
}

// A service started at any stage of a change acquires its locks and excludes other clients.
func TestLoadWorksDuringMembershipChange(t *testing.T) {
	servers := server("redis")
	open := func(text string) *config.Resource {
		t.Helper()
		set, err := config.Load(t.Context(), write(t, "locks.yaml", text), nil, servers)
		if err != nil {
			t.Fatal(err)
		}
		return resource(t, set, "jobs") // closing it preserves the memory stores
	}
	old := open("jobs: [redis://a, redis://b, redis://c]\n")
	next := open("jobs: {stores: [redis://b, redis://c, redis://d], max_ttl: 70s}\n")
	acquireAndExclude := func(stage string, other *quorum.Locker, members int) {
		t.Helper()
		both := open("jobs: {stores: [redis://a, redis://b, redis://c], new_stores: [redis://b, redis://c, redis://d], new_max_ttl: 70s}\n")
		lease := must(both.TryAcquire(t.Context(), "k"))
		if _, err := other.TryAcquire(t.Context(), "k"); err == nil {
			t.Errorf("%s: two clients acquired the same lock", stage)
		}
		if n := len(both.Store().Members()); n != members {
			t.Errorf("%s: got %d stores, want %d", stage, n, members)
		}
		if _, err := quorum.New(both.Store(), both.Settings().Options()...); err != nil {
			t.Errorf("%s: creating a second Locker for the resource's stores: %v", stage, err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Errorf("%s: %v", stage, err)
		}
	}
	change := func(stage quorum.ChangeStage) {
		t.Helper()
		if _, err := quorum.Change(t.Context(), old.Locker, next.Locker, stage); err != nil {
			t.Fatal(err)
		}
	}
	must(old.TryAcquire(t.Context(), "used"))
	acquireAndExclude("before the change", old.Locker, 3)
	change(quorum.ChangeJoining)
	acquireAndExclude("during the change", old.Locker, 4)
}

// closeCounter counts how often a store is closed.
type closeCounter struct {
	quorum.Store
	closed atomic.Int32
}

func (c *closeCounter) Unwrap() quorum.Store { return c.Store }

func (c *closeCounter) Close() error {
	c.closed.Add(1)
	return nil
}

// service is a running program that holds a lease while its configuration is edited.
type service struct {
	t       *testing.T
	servers quorum.Opener
	path    string
	set     *config.Set
	jobs    *config.Resource
	lease   *quorum.Lease
}

// inService runs test on a fake clock. It checks that the lease survives and that every store is
// closed exactly once. prepare, if not nil, runs before the service starts.
func inService(t *testing.T, text string, prepare, test func(*service)) {
	defer config.SetOptions(quorum.WithClock(clock.Go()))()
	synctest.Test(t, func(t *testing.T) {
		s := &service{t: t, servers: server("redis"), path: write(t, "locks.yaml", text)}
		var opened []*closeCounter
		open := s.servers.Open
		s.servers.Open = func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
			store, err := open(ctx, dsn)
			opened = append(opened, &closeCounter{Store: store})
			return opened[len(opened)-1], err
		}
		if prepare != nil {
			prepare(s)
		}
		s.set = s.load(s.path)
		s.jobs = resource(t, s.set, "jobs")
		s.lease = must(s.jobs.TryAcquire(t.Context(), "held"))
		locker := s.jobs.Locker
		defer func() {
			if err := s.set.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if err := s.set.Reload(nil); !errors.Is(err, quorum.ErrClosed) {
				t.Errorf("Reload after Close = %v, want ErrClosed", err)
			}
			for _, store := range opened {
				if n := store.closed.Load(); n != 1 {
					t.Errorf("store %s was closed %d times", store.Name(), n)
				}
			}
		}()
		test(s)
		time.Sleep(5 * time.Minute)
		if err := s.lease.Err(); err != nil || resource(t, s.set, "jobs").Locker != locker {
			t.Errorf("the lease ended with %v, or the Locker was replaced", err)
		}
		if _, err := s.jobs.TryAcquire(t.Context(), "later"); err != nil {
			t.Error(err)
		}
	})
}

func (s *service) load(path string) *config.Set {
	s.t.Helper()
	set, err := config.Load(s.t.Context(), path, nil, s.servers)
	if err != nil {
		s.t.Fatal(err)
	}
	return set
}

// reload edits the file and reloads it. rejection is part of the expected error, or empty.
func (s *service) reload(text, rejection string) {
	s.t.Helper()
	if err := os.WriteFile(s.path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := s.set.Reload(nil); (err == nil) != (rejection == "") || err != nil && !strings.Contains(err.Error(), rejection) {
		s.t.Fatalf("%s: Reload = %v, want %q", text, err, rejection)
	}
}

// change advances a change as an operator would, and leaves the service no time to notice the last stage.
func (s *service) change(from, to string, stages ...quorum.ChangeStage) {
	s.t.Helper()
	var lockers []*quorum.Locker
	for _, text := range []string{from, to} {
		set := s.load(write(s.t, "locks.yaml", text))
		defer set.Close(s.t.Context())
		lockers = append(lockers, resource(s.t, set, "jobs").Locker)
	}
	for _, stage := range stages {
		time.Sleep(3 * time.Second)
		if _, err := quorum.Change(s.t.Context(), lockers[0], lockers[1], stage); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *service) expectSet(members int, maxTTL time.Duration) {
	s.t.Helper()
	if n, got := len(s.jobs.Store().Members()), s.jobs.Settings().MaxTTL(); n != members || got != maxTTL {
		s.t.Errorf("%d stores with MaxTTL %v, want %d with %v", n, got, members, maxTTL)
	}
}

const (
	setA     = "jobs: redis://a"
	setB     = "jobs: {stores: [redis://b, redis://c, redis://d], max_ttl: 2m}"
	setE     = "jobs: {stores: redis://e, max_ttl: 30s}"
	fromAToB = "jobs: {stores: redis://a, new_stores: [redis://b, redis://c, redis://d], new_max_ttl: 2m}"
	fromAToE = "jobs: {stores: redis://a, new_stores: redis://e, new_max_ttl: 30s}"
	fromBToE = "jobs: {stores: [redis://b, redis://c, redis://d], max_ttl: 2m, new_stores: redis://e, new_max_ttl: 30s}"
)

var allStages = []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeOpened, quorum.ChangeDone}

func TestReloadFollowsConsecutiveChanges(t *testing.T) {
	inService(t, setA, nil, func(s *service) {
		s.reload(fromAToE, "")
		s.reload(fromAToB, "") // corrected
		s.expectSet(1, time.Minute)
		s.change(setA, setB, quorum.ChangeJoining)
		s.reload(fromAToB, "")
		s.expectSet(4, 2*time.Minute)
		s.change(setA, setB, quorum.ChangeOpened, quorum.ChangeDone)
		s.reload(setB, "")
		s.expectSet(3, 2*time.Minute)
		s.reload(fromBToE, "")
		s.change(setB, setE, allStages...)
		s.reload(setE, "")
		s.expectSet(1, 30*time.Second)
	})
}

func TestReloadCanReplaceTheSetAndAddTheNextOneLate(t *testing.T) {
	inService(t, setA, nil, func(s *service) {
		s.reload(fromAToB, "")
		s.change(setA, setB, allStages...)
		s.change(setB, setE, quorum.ChangeJoining)
		s.reload(fromBToE, "")
		s.change(setB, setE, quorum.ChangeOpened, quorum.ChangeDone)
	})
}

func TestReloadCorrectsAListThatDiffersFromTheChangeInProgress(t *testing.T) {
	inService(t, setA, nil, func(s *service) {
		s.reload(fromAToE, "")
		s.change(setA, setB, quorum.ChangeJoining)
		s.reload(fromAToB, "")
		s.change(setA, setB, quorum.ChangeOpened, quorum.ChangeDone)
	})
}

func TestReloadCorrectsTheListWhileAnOldStoreIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{t: t, servers: server("redis"), path: write(t, "locks.yaml", setB)}
		var links []*storetest.Spoiled
		open := s.servers.Open
		s.servers.Open = func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
			store, err := open(ctx, dsn)
			if dsn.Host != "d" || err != nil {
				return store, err
			}
			links = append(links, storetest.Spoil(store))
			t.Cleanup(links[len(links)-1].Close)
			return links[len(links)-1], nil
		}
		s.set = s.load(s.path)
		defer s.set.Close(t.Context())
		s.reload(strings.Replace(fromBToE, "30s", "40s", 1), "")
		s.change(setB, setE, quorum.ChangeJoining)
		links[0].Set(storetest.Always(storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))))
		s.reload(fromBToE, "")
	})
}

func TestReloadWorksInAServiceStartedAtAnyStage(t *testing.T) {
	for _, stage := range allStages {
		t.Run(stage.String(), func(t *testing.T) {
			inService(t, fromAToB, func(s *service) { s.change(setA, setB, stage) }, func(s *service) {
				s.change(setA, setB, quorum.ChangeOpened, quorum.ChangeDone)
				s.reload(fromBToE, "")
				s.change(setB, setE, allStages...)
			})
		})
	}
}

func TestReloadRemovesTheNewSetAfterAbandon(t *testing.T) {
	inService(t, fromAToB, func(s *service) { s.change(setA, setB, quorum.ChangeJoining) }, func(s *service) {
		s.change(setA, setB, quorum.ChangeOld)
		s.reload(setA, "")
		s.expectSet(1, time.Minute)
		s.reload(fromAToE, "")
		s.change(setA, setE, allStages...)
	})
}

func TestReloadRejectsUnsafeEdits(t *testing.T) {
	const other = "\nother: redis://x"
	inService(t, setA+other, nil, func(s *service) {
		s.reload(setB+other, "requires a membership change")
		s.reload(fromAToB+"\nother: redis://y", `resource "other"`)
		s.reload("jobs: {stores: redis://a, new_stores: redis://b, new_max_ttl: 5s}"+other, "TTL")
		if s.jobs.Settings().Next() != nil {
			s.t.Error("a rejected reload added the new set")
		}
		s.reload(fromAToB+other, "")
		s.reload(setB+other, "cannot replace the old one")
		s.change(setA, setB, quorum.ChangeJoining)
		s.reload(setB+other, "cannot replace the old one")
		for _, stage := range allStages {
			s.change(setA, setB, stage)
			s.reload(fromAToE+other, "the change may have begun")
			s.reload(setA+other, "the change may have begun")
		}
	})
}
