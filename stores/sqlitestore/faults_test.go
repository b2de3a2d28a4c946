//go:build linux || darwin

package sqlitestore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"modernc.org/sqlite"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
)

func storeOn(t *testing.T, db *sql.DB) *Store {
	t.Helper()
	s, err := New(t.Context(), "host", db)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// If another program keeps a transaction open, a call times out with an error that names the cause.
func TestForeignTransactionBoundsACall(t *testing.T) {
	for _, journal := range journals {
		t.Run(journal, func(t *testing.T) {
			path := newPath(t)
			s := storeOn(t, database(t, path, journal))
			acceptance.DeclareNew(t, s, newRequest(""))
			r, _ := acquire(t, s, "report")
			foreign := database(t, path, "")
			foreign.SetMaxOpenConns(1)
			run(t, foreign, "BEGIN IMMEDIATE")
			// If SQLite waited for its own busy timeout, this call would not return before the test times out.
			_, err := s.Acquire(t.Context(), brief("other"))
			wantFailure(t, err, context.DeadlineExceeded, "find the program that keeps it open")
			if st, err := s.Inspect(t.Context(), r); err != nil || len(st.Holders) != 1 {
				t.Errorf("Inspect during another transaction = %+v, %v; want the holder", st, err)
			}
			run(t, foreign, "ROLLBACK")
			acceptance.MustExtend(t, s, r)
			acquire(t, s, "other")
		})
	}
}

// Without WAL, a commit waits for all readers. A commit that times out must not take effect later.
func TestForeignReaderBoundsACommit(t *testing.T) {
	path := newPath(t)
	s := storeOn(t, database(t, path, "delete"))
	acceptance.DeclareNew(t, s, newRequest(""))
	pair(t, s, "report")
	foreign := database(t, path, "")
	foreign.SetMaxOpenConns(1)
	run(t, foreign, "BEGIN")
	one[int](t, foreign, "SELECT count(*) FROM quorum_lock")
	_, err := s.Acquire(t.Context(), brief("report"))
	wantFailure(t, err, context.DeadlineExceeded, "find the program that keeps it open")
	run(t, foreign, "COMMIT")
	if st, err := s.Inspect(t.Context(), newRequest("report")); err != nil || len(st.Holders) != 0 {
		t.Fatalf("Inspect = %+v, %v; want no holder", st, err)
	}
	acquire(t, s, "report")
}

func TestFullDiskAndReadOnlyFile(t *testing.T) {
	s := fresh(t, clock.System())
	pair(t, s, "report")
	path := s.file.path
	pages := one[int](t, s.file.db, "PRAGMA page_count")
	crowded, err := sql.Open("sqlite", fmt.Sprintf("file:%s?_pragma=max_page_count(%d)", path, pages))
	if err != nil {
		t.Fatal(err)
	}
	defer crowded.Close()
	small := storeOn(t, crowded)
	var failed error
	for i := 0; failed == nil && i < 100; i++ {
		r := newRequest(fmt.Sprint(strings.Repeat("k", 500), i))
		_, failed = small.Acquire(t.Context(), r)
	}
	if failed == nil || !strings.Contains(failed.Error(), "the disk is full; free some space") {
		t.Errorf("100 long keys in %d pages: got %v, want a full disk", pages, failed)
	}
	if o := quorum.OutcomeOf(failed); o != quorum.OutcomeUndelivered && o != quorum.OutcomeUnknown {
		t.Errorf("outcome with a full disk = %v, want undelivered or unknown", o)
	}
	r := newRequest("report")
	if _, err := small.Acquire(t.Context(), r); err == nil {
		acceptance.MustRelease(t, small, r) // a write either fits or fails atomically
	}

	readOnly, err := sql.Open("sqlite", "file:"+path+"?mode=ro")
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	_, err = storeOn(t, readOnly).Acquire(t.Context(), newRequest("report"))
	wantFailure(t, err, nil, "cannot write to the file")
	acquire(t, s, "report")
}

func TestDamagedRowIsAnErrorAndNeverContention(t *testing.T) {
	for what, damage := range map[string]string{
		"not JSON":                      "UPDATE quorum_lock SET held = 'pid 4711'",
		"half":                          "UPDATE quorum_lock SET held = substr(held, 1, length(held) / 2)",
		"token above the counter":       "UPDATE quorum_lock SET counter = 1",
		"no counter":                    "UPDATE quorum_lock SET counter = NULL",
		"invalid mode":                  "UPDATE quorum_lock SET held = replace(held, '\"Mode\":0', '\"Mode\":9')",
		"twice":                         "UPDATE quorum_lock SET held = replace(held, '}],', '},' || json_extract(held, '$.Votes[0]') || '],')",
		"invalid previous-holder state": "UPDATE quorum_lock SET held = replace(held, '\"Last\":0', '\"Last\":7')",
	} {
		t.Run(what, func(t *testing.T) {
			s := fresh(t, clock.System())
			acquire(t, s, "report")
			held := one[string](t, s.file.db, "SELECT held FROM quorum_lock")
			run(t, s.file.db, damage)
			_, err := s.Acquire(t.Context(), newRequest("report"))
			wantFailure(t, err, errDamaged, `cannot read the row of "report" in quorum_lock`)
			if !strings.Contains(err.Error(), "Delete the row") || strings.Contains(err.Error(), held) {
				t.Errorf("got %v, want an error with a remedy and without the owner ID", err)
			}
			acquire(t, s, "other")
			// Follow the advice in the error message.
			run(t, s.file.db, "DELETE FROM quorum_lock WHERE name = 'report'")
			acquire(t, s, "report")
		})
	}
}

func TestDamagedRecordIsAnError(t *testing.T) {
	for what, text := range map[string]string{"not JSON": "pid 4711", "unknown format": `{"Format":2}`} {
		t.Run(what, func(t *testing.T) {
			s := fresh(t, clock.System())
			acquire(t, s, "report")
			run(t, s.file.db, "UPDATE quorum_record SET record = ?1", text)
			_, err := s.Acquire(t.Context(), newRequest("report"))
			wantFailure(t, err, nil, "cannot read the row in quorum_record")
			run(t, s.file.db, "DELETE FROM quorum_record")
			wantQuarantine(t, s)
		})
	}
}

// If the -wal and -shm files are removed, the next process creates new ones. A process that had
// the old ones open must fail rather than continue alongside it.
func TestJournalRemovedWhileHeld(t *testing.T) {
	s := fresh(t, clock.System())
	r, _ := acquire(t, s, "report")
	for _, end := range []string{"-wal", "-shm"} {
		if err := os.Remove(s.file.path + end); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.Extend(t.Context(), r)
	wantFailure(t, err, errJournal, s.file.path)
	t.Setenv("SQLITESTORE_TEST_CYCLES", "1")
	cmd, out := start(t, "cycle", s.file.path)
	_, _ = io.Copy(io.Discard, out)
	_ = cmd.Wait()
	_, err = s.Extend(t.Context(), r)
	wantFailure(t, err, errJournal, s.file.path)
}

// hookDriver wraps the driver with hooks that run before and after each statement.
type hookDriver struct {
	path   string
	before func(statement string) error
	after  func(statement string) error // called after execution
}

func (d *hookDriver) Driver() driver.Driver { return &sqlite.Driver{} }

func (d *hookDriver) Connect(context.Context) (driver.Conn, error) {
	c, err := d.Driver().Open(dataSource(d.path, normal))
	return hookConn{c, d}, err
}

type hookConn struct {
	driver.Conn
	d *hookDriver
}

func (c hookConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if c.d.before != nil {
		if err := c.d.before(query); err != nil {
			return nil, err
		}
	}
	result, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
	if err == nil && c.d.after != nil {
		err = c.d.after(query)
	}
	return result, err
}

func (c hookConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
}

func (d *hookDriver) open(t *testing.T, m *machine) *Store {
	t.Helper()
	db := sql.OpenDB(d)
	t.Cleanup(func() { _ = db.Close() })
	s, err := newStore(t.Context(), m, "host", db)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Only commits that must survive a power failure are synced.
func TestOnlyTheRecordIsSynced(t *testing.T) {
	now := &clock.Manual{}
	owner := fresh(t, now)
	syncs, level := 0, normal
	d := &hookDriver{path: owner.file.path, after: func(statement string) error {
		switch statement {
		case "PRAGMA synchronous = 1":
			level = normal
		case "PRAGMA synchronous = 2":
			level = full
		case "COMMIT":
			if level == full {
				syncs++
			}
		}
		return nil
	}}
	took := func() int { defer func() { syncs = 0 }(); return syncs }
	s := d.open(t, testMachine(t, now))
	took()
	pair(t, s, "report")
	if n := took(); n != 1 {
		t.Errorf("the first call of a process synced %d times, want once because the record may not be durable yet", n)
	}
	for i := range 100 {
		pair(t, s, fmt.Sprint("report ", i%10))
	}
	if n := took(); n != 0 {
		t.Errorf("100 acquisitions in one step synced %d times, want 0", n)
	}
	now.Advance(5 * time.Minute)
	r, _ := acquire(t, s, "report")
	if n := took(); n != 1 {
		t.Errorf("the call that advanced the step synced %d times, want 1", n)
	}
	for range 10 {
		wantHeld(t, s, "report")
	}
	acceptance.MustRelease(t, s, r)
	if n := took(); n != 0 {
		t.Errorf("rejections and a release synced %d times, want 0", n)
	}
	pair(t, owner, "report")
	r = newRequest("report")
	r.Floor = pair(t, owner, "report").Token + 1<<30
	acceptance.MustAcquire(t, owner, r)
	acceptance.MustRelease(t, s, r)
	if n := took(); n != 1 {
		t.Errorf("%d syncs after another process advanced the step, want 1", n)
	}
}

// The outcome of a failed commit is unknown. A failure before the commit has no effect.
func TestFailedCommitGivesUnknownOutcome(t *testing.T) {
	failing := errors.New("disk I/O error")
	var fails string
	d := &hookDriver{path: newPath(t), before: func(statement string) error {
		if fails != "" && strings.HasPrefix(statement, fails) {
			return failing
		}
		return nil
	}}
	s := d.open(t, testMachine(t, clock.System()))
	acceptance.DeclareNew(t, s, newRequest(""))
	for statement, want := range map[string]quorum.Outcome{
		"BEGIN": quorum.OutcomeUndelivered, "INSERT": quorum.OutcomeUndelivered, "COMMIT": quorum.OutcomeUnknown,
	} {
		fails = statement
		_, err := s.Acquire(t.Context(), newRequest("report"))
		acceptance.WantOutcome(t, err, want)
		if !errors.Is(err, failing) {
			t.Errorf("failing %s: got %v, want the injected error", statement, err)
		}
		fails = ""
		pair(t, s, "report") // the connection is still usable, and no vote was stored
	}
	// A connection whose transaction cannot be rolled back is not used again.
	d.before = func(statement string) error {
		if slices.Contains([]string{"COMMIT", "ROLLBACK"}, statement) {
			return failing
		}
		return nil
	}
	_, err := s.Acquire(t.Context(), newRequest("report"))
	acceptance.WantOutcome(t, err, quorum.OutcomeUnknown)
	d.before = nil
	pair(t, s, "report")
}

// A lock never has two holders, even if transactions fail or their results are lost.
func TestMutualExclusionWithLostResults(t *testing.T) {
	random := soak.NewRandom()
	var mu sync.Mutex
	lost, on := 0, false
	lose := func(statement string) error {
		mu.Lock()
		defer mu.Unlock()
		if on && statement == "COMMIT" && random.IntN(8) == 0 {
			lost++
			return errors.New("disk I/O error")
		}
		return nil
	}
	d := &hookDriver{path: newPath(t), before: lose, after: lose}
	l, err := quorum.New(d.open(t, testMachine(t, clock.System())),
		quorum.TTL(15*time.Second), quorum.MaxTTL(15*time.Second), quorum.CallLimit(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(context.WithoutCancel(t.Context())) }()
	acceptance.Initialize(t, l)
	on = true
	var section acceptance.CriticalSection
	var wait sync.WaitGroup
	const workers, rounds = 6, 15
	for range workers {
		wait.Go(func() {
			for range rounds {
				lease, err := l.Acquire(t.Context(), "job")
				if err != nil {
					t.Error(err)
					return
				}
				section.Enter(lease.Token())
				_, _ = l.Inspect(t.Context(), "job") // gives an overlap time to occur
				section.Leave()
				_ = lease.Release(t.Context()) // its result may be lost as well
			}
		})
	}
	wait.Wait()
	section.Check(t, workers*rounds)
	mu.Lock()
	defer mu.Unlock()
	if lost == 0 {
		t.Error("no failure was injected")
	}
	t.Logf("injected %d failures", lost)
}

func TestStoreOnAFullDiskIsUnavailable(t *testing.T) {
	var full atomic.Bool
	m := testMachine(t, clock.System())
	reallyFull := m.full
	m.full = func(path string) bool { return full.Load() || reallyFull(path) }
	acceptance.Unwritable{
		Store: open(t, m, newPath(t)), Remedy: "free some space",
		Reject: func() { full.Store(true) }, Accept: func() { full.Store(false) },
	}.Run(t)
}
