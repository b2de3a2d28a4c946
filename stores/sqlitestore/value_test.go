//go:build linux || darwin

package sqlitestore

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// swap calls SwapValue, and fails the test on error.
func swap(t testing.TB, s *Store, key, old, put string) (now string, complete bool) {
	t.Helper()
	r := newRequest(key)
	r.Keep = time.Hour
	now, complete, err := s.SwapValue(t.Context(), r, old, put)
	if err != nil {
		t.Fatalf("SwapValue(%q, %q, %q) = %v", key, old, put, err)
	}
	return now, complete
}

// complete marks the store's values as complete, and checks that it reports so.
func complete(t testing.TB, s *Store) {
	t.Helper()
	step, err := s.ReadStep(t.Context(), newRequest(""))
	if err == nil {
		err = s.CompleteValues(t.Context(), newRequest(""), step.Base)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, complete := swap(t, s, "k", "", ""); !complete {
		t.Fatal("the store reports its values as incomplete after CompleteValues")
	}
}

// Independent clients increment a counter in one value.
func TestSwapValueIsAtomic(t *testing.T) {
	for _, journal := range journals {
		t.Run(journal, func(t *testing.T) {
			t.Parallel()
			const clients, rounds = 6, 10
			path := newPath(t)
			s := storeOn(t, database(t, path, journal))
			var all sync.WaitGroup
			for i := range clients {
				client := open(t, testMachine(t, clock.System()), path)
				all.Go(func() {
					r := newRequest("k")
					r.Keep, r.Limit = time.Hour, time.Minute
					for have, n := "", 0; n < rounds; {
						var sum, by int
						_, _ = fmt.Sscan(have, &sum, &by)
						put := fmt.Sprint(sum+1, " ", i)
						now, _, err := client.SwapValue(t.Context(), r, have, put)
						if err != nil {
							t.Error(err)
							return
						}
						if have = now; now == put {
							n++
						}
					}
				})
			}
			all.Wait()
			var sum int
			now, _ := swap(t, s, "k", "", "")
			if _, _ = fmt.Sscan(now, &sum); sum != clients*rounds {
				t.Errorf("value after %d increments = %q", clients*rounds, now)
			}
		})
	}
}

// An expired value can still be replaced, and other expired values are deleted.
func TestExpiredValuesAreDeleted(t *testing.T) {
	s := fresh(t, clock.System())
	complete(t, s)
	for i := range 15 {
		swap(t, s, strconv.Itoa(i), "", "x")
	}
	run(t, s.file.db, "UPDATE quorumvalue SET until = 1 WHERE name <> '' AND name <> '7'")
	if now, complete := swap(t, s, "8", "x", "y"); now != "y" || !complete {
		t.Errorf("value = %q, complete = %v; want y and true", now, complete)
	}
	if got := one[string](t, s.file.db, "SELECT group_concat(name) FROM (SELECT name FROM quorumvalue ORDER BY name)"); got != ",7,8" {
		t.Errorf("remaining values = %q, want 7 and 8", got)
	}
}

// The file has no value table, because no value was written or the table was dropped.
func TestFileWithoutValueTable(t *testing.T) {
	s := fresh(t, clock.System())
	if now, complete := swap(t, s, "k", "", ""); now != "" || complete {
		t.Errorf("without the table: value = %q, complete = %v", now, complete)
	}
	if page, err := s.ListValues(t.Context(), newRequest(""), ""); err != nil || len(page.Names) > 0 {
		t.Errorf("ListValues without the table = %v, %v; want no names", page, err)
	}
	complete(t, s)
	swap(t, s, "k", "", "x")
	run(t, s.file.db, "DROP TABLE quorumvalue")
	if now, complete := swap(t, s, "k", "", "y"); now != "y" || complete {
		t.Errorf("after dropping the table: value = %q, complete = %v", now, complete)
	}
	// A client that counts the lock tables must find them complete, or it could not open the file
	// during another process's transaction.
	if n := one[int](t, s.file.db, "SELECT count(*) FROM sqlite_schema WHERE name GLOB 'quorum_*' AND type IN ('table', 'trigger')"); n != 3 {
		t.Errorf("%d tables and triggers start with quorum_, want 3", n)
	}
}

// Reads and failed comparisons need no transaction. A new value is durable when the call returns.
func TestOnlyReplacedValuesAreSynced(t *testing.T) {
	now := &clock.Manual{}
	owner := fresh(t, now)
	complete(t, owner)
	commits, synced := 0, false
	d := &hookDriver{path: owner.file.path, after: func(statement string) error {
		switch statement {
		case "PRAGMA synchronous = 2":
			synced = true
		case "PRAGMA synchronous = 1":
			synced = false
		case "COMMIT":
			if commits++; !synced {
				t.Error("a value was committed without a sync")
			}
		}
		return nil
	}}
	s := d.open(t, testMachine(t, now))
	swap(t, s, "k", "", "x")
	swap(t, s, "k", "x", "x")
	swap(t, s, "k", "y", "z")
	if commits != 1 {
		t.Errorf("%d commits for one new value, want 1", commits)
	}
}

func TestValuesSurviveReboot(t *testing.T) {
	s := fresh(t, clock.System())
	complete(t, s)
	swap(t, s, "k", "", "x")
	after := open(t, rebooted(t, "b", time.Now()), s.file.path)
	complete(t, after) // a reboot changes the base, as data loss does
	if now, _ := swap(t, after, "k", "", ""); now != "x" {
		t.Errorf("value after a reboot = %q, want x", now)
	}
	run(t, s.file.db, "VACUUM INTO ?1", s.file.path+".copy")
	if now, complete := swap(t, open(t, testMachine(t, clock.System()), s.file.path+".copy"), "k", "", ""); now != "x" || complete {
		t.Errorf("in a copy: value = %q, complete = %v", now, complete)
	}
}

// SQLite reports a table as missing if the connection has not seen it yet and cannot read the file.
func TestLockedFileDoesNotHideNewValue(t *testing.T) {
	path := newPath(t)
	writer := storeOn(t, database(t, path, "delete"))
	db := database(t, path, "")
	db.SetMaxOpenConns(1)
	reader, err := New(t.Context(), "reader", db)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reader.Close() })
	swap(t, reader, "k", "", "")
	swap(t, writer, "k", "", "saved")

	other := database(t, path, "")
	other.SetMaxOpenConns(1)
	run(t, other, "BEGIN EXCLUSIVE")
	r := newRequest("k")
	r.Limit = 100 * time.Millisecond
	if now, _, err := reader.SwapValue(t.Context(), r, "", ""); err == nil {
		t.Errorf("a locked file returned the value %q, want an error", now)
	}
	run(t, other, "ROLLBACK")
	if now, _ := swap(t, reader, "k", "", ""); now != "saved" {
		t.Errorf("the value is %q, want the saved one", now)
	}
}
