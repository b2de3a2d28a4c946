//go:build linux || darwin

package sqlitestore

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

func TestOpener(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a?b #%.db")
	escaped := (&url.URL{Path: path}).String()
	t.Chdir(filepath.Dir(path))
	acceptance.LocalDSNs(t, Opener(), path, func(s quorum.Store) string { return s.(*Store).file.path }, map[string]string{
		"sqlite:" + escaped: "", "sqlite://" + escaped: "", "sqlite://localhost" + escaped: "", "sqlite:a%3Fb%20%23%25.db": "",
		"sqlite://other/" + escaped: "not on other", "sqlite:" + escaped + "?name=host&x=1": "no parameter",
		"sqlite:" + escaped + "#x": "fragment", "sqlite://user@localhost" + escaped: "user", "sqlite:": "needs the path",
	})
}

func TestNewFileIsPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	s := fresh(t, clock.System())
	pair(t, s, "report")
	files, err := filepath.Glob(s.file.path + "*")
	if err != nil || len(files) != 3 {
		t.Fatalf("files = %q, %v; want the database, its WAL and the WAL index", files, err)
	}
	for _, f := range files {
		if info, err := os.Stat(f); err != nil || info.Mode().Perm() != fs.FileMode(0o600) {
			t.Errorf("%s has mode %v (error %v), want 0600 because it contains owner IDs", f, info.Mode(), err)
		}
	}
}

// The error blames a file that root owns, not its directory.
func TestErrorIdentifiesFileOwnedByAnotherUser(t *testing.T) {
	path := newPath(t)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	rejected := errors.New("unable to open database file (14)")
	owner := fmt.Sprintf("belongs to user %d and has mode 0600", os.Geteuid())
	if err := explain(rejected, path); !errors.Is(err, rejected) || !strings.Contains(err.Error(), owner) {
		t.Errorf("got %v, want an error that contains %q", err, owner)
	}
	if err := explain(rejected, path+"/missing"); !strings.Contains(err.Error(), "the directory does not exist") {
		t.Errorf("error for a missing file = %v, want it to mention the directory", err)
	}
}

func TestOpenKeepsJournalMode(t *testing.T) {
	for journal, level := range map[string]int{"delete": full, "wal": normal} {
		path := newPath(t)
		run(t, database(t, path, journal), "CREATE TABLE of_another (x)")
		s := open(t, testMachine(t, clock.System()), path)
		if got := one[string](t, s.file.db, "PRAGMA journal_mode"); got != journal {
			t.Errorf("journal mode = %s, want it unchanged at %s", got, journal)
		}
		if got := one[int](t, s.file.db, "PRAGMA synchronous"); got != level {
			t.Errorf("in journal mode %s, synchronous = %d, want %d", journal, got, level)
		}
	}
	s := fresh(t, clock.System())
	if got := one[string](t, s.file.db, "PRAGMA journal_mode"); got != "wal" {
		t.Errorf("journal mode of a new file = %s, want wal", got)
	}
}

func TestCallsFailAfterClose(t *testing.T) {
	s := fresh(t, clock.System())
	r, _ := acquire(t, s, "report")
	for range 2 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.Extend(t.Context(), r)
	wantFailure(t, err, nil, "closed")
}
