package operations_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// sqlTable is a driver that fails until its table is created.
type sqlTable struct {
	kvstore.Driver
	exists atomic.Bool
	delay  time.Duration // of a read
}

func (d *sqlTable) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	time.Sleep(d.delay)
	if !d.exists.Load() {
		return nil, kvstore.Status{}, quorum.Undelivered(quorum.ErrNoSchema)
	}
	return d.Driver.Get(ctx, keys...)
}

func (d *sqlTable) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if !d.exists.Load() {
		return "", quorum.Undelivered(quorum.ErrNoSchema)
	}
	return d.Driver.Put(ctx, key, value, expect)
}

type sqlStore struct {
	*kvstore.Store
	table    *sqlTable
	setupErr error
}

func (s *sqlStore) Setup(context.Context) error {
	s.table.exists.Store(s.setupErr == nil)
	return s.setupErr
}

func newSQLStore(t *testing.T, name string) *sqlStore {
	table := &sqlTable{Driver: memkv.New(time.Now)}
	s, err := kvstore.New(name, table, kvstore.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return &sqlStore{Store: s, table: table}
}

func lockerOnSQL(t *testing.T, stores ...quorum.Store) *quorum.Locker {
	set, err := quorum.Combine(quorum.Consensus(), stores...)
	if err != nil {
		t.Fatal(err)
	}
	return acceptance.Locker(t, set)
}

func TestNoCallWaitsForAMissingSchema(t *testing.T) {
	idle := func(context.Context, *quorum.Lease) error { return nil }
	for name, call := range map[string]func(context.Context, *quorum.Locker) error{
		"Do":    func(ctx context.Context, l *quorum.Locker) error { return l.Do(ctx, "k", idle) },
		"Once":  func(ctx context.Context, l *quorum.Locker) error { return l.Once(ctx, "k", "1", idle) },
		"Elect": func(ctx context.Context, l *quorum.Locker) error { return l.Elect(ctx, "k", idle) },
		"AcquireAll": func(ctx context.Context, l *quorum.Locker) error {
			_, err := l.AcquireAll(ctx, []string{"j", "k"})
			return err
		},
		"Slots": func(ctx context.Context, l *quorum.Locker) error {
			slots, err := l.Slots("k", 3)
			if err == nil {
				_, err = slots.Acquire(ctx)
			}
			return err
		},
		"partition": func(ctx context.Context, l *quorum.Locker) error {
			return partition.Run(ctx, l, "k", []string{"p"}, func(context.Context, string, *quorum.Lease) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, c := newSQLStore(t, "a"), newSQLStore(t, "b"), newSQLStore(t, "c")
				acceptance.SetUp(t, c)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := call(ctx, lockerOnSQL(t, a, b, c)); !errors.Is(err, quorum.ErrNoSchema) || ctx.Err() != nil {
					t.Errorf("error = %v, and the context has %v; want ErrNoSchema without a wait", err, ctx.Err())
				}
				if a.table.exists.Load() {
					t.Error("the call has created a schema")
				}
			})
		})
	}
}

// The other two stores decide each attempt before the slow one responds.
func TestSlowStoreWithoutASchemaEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow, quarantined := newSQLStore(t, "b"), newSQLStore(t, "c")
		slow.table.delay = 20 * time.Millisecond
		acceptance.SetUp(t, quarantined)
		l := lockerOnSQL(t, newSQLStore(t, "a"), slow, quarantined)
		for _, key := range strings.Fields("a b c d e f g h") { // each has its own order of stores
			if _, err := l.Acquire(t.Context(), key, quorum.Wait(5*time.Second)); !errors.Is(err, quorum.ErrNoSchema) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Acquire = %v, want ErrNoSchema before the end of the wait", err)
			}
		}
	})
}

func TestReplacedServerWithoutASchemaStopsNoLockAndIsNotNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, replaced := newSQLStore(t, "a"), newSQLStore(t, "b"), newSQLStore(t, "c")
		acceptance.Initialize(t, lockerOnSQL(t, a, b, newSQLStore(t, "c")))
		l := lockerOnSQL(t, a, b, replaced)
		for _, key := range strings.Fields("a b c d e f") {
			if err := l.Once(t.Context(), key, "1", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if used, err := l.Used(t.Context()); err != nil || !slices.Equal(used, []string{"a", "b"}) {
			t.Errorf("Used = %v, %v; want the other stores, because ForceInit would skip the quarantine", used, err)
		}
		acceptance.Initialize(t, l)
		if status, err := l.Inspect(t.Context(), "k"); err != nil || !status.Stores[2].State.Quarantine {
			t.Errorf("after Init, Inspect = %+v, %v; want the replaced store in quarantine", status, err)
		}
	})
}

func TestInitializationReportsWhySetupFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSQLStore(t, "a")
		s.setupErr = fs.ErrPermission
		l, began := lockerOnSQL(t, s), time.Now()
		for _, err := range []error{l.Init(t.Context()), l.ForceInit(t.Context())} {
			if !errors.Is(err, fs.ErrPermission) || time.Since(began) > time.Second {
				t.Errorf("error = %v after %v, want that of Setup without a wait", err, time.Since(began))
			}
		}
		s.setupErr = nil
		if err := l.ForceInit(t.Context()); err != nil {
			t.Fatal(err)
		}
		acceptance.Cycle(t, l, "k")
	})
}

func TestChangeDoesNotBeginUntilAddedStoresHaveASchema(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := newSQLStore(t, "a"), newSQLStore(t, "b"), newSQLStore(t, "c")
		from, to := lockerOnSQL(t, a), lockerOnSQL(t, a, b, c)
		acceptance.Initialize(t, from)
		acceptance.SetUp(t, b)
		report, err := quorum.Change(t.Context(), from, to, quorum.ChangeDone)
		if report != nil || !errors.Is(err, quorum.ErrNoSchema) || strings.Contains(err.Error(), "quorum init") {
			t.Fatalf("Change = %v, %v; want ErrNoSchema without advice to initialize", report, err)
		}
		acceptance.SetUp(t, c)
		if _, err := quorum.Change(t.Context(), from, to, quorum.ChangeDone); err != nil {
			t.Fatal(err)
		}
		acceptance.Cycle(t, to, "k")
	})
}
