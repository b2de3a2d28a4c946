package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	_ "modernc.org/sqlite" // the driver "sqlite"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/opener"
	"github.com/quorumlock/quorum/internal/storekit/platform"
)

// Open opens a store in the database file at path. A missing file is created with mode 0600 in WAL
// mode; its directory must exist. The permissions and journal mode of an existing database are
// unchanged. The caller must close the Store. See also [New].
func Open(ctx context.Context, name, path string, opts ...Option) (*Store, error) {
	m, err := thisMachine()
	if err != nil {
		return nil, fmt.Errorf("sqlite store %s: %w", name, err)
	}
	return openPath(ctx, m, name, path, opts...)
}

func openPath(ctx context.Context, m *machine, name, path string, opts ...Option) (*Store, error) {
	switch {
	case path == "":
		return nil, fmt.Errorf("%w: a SQLite store needs the path of a file", quorum.ErrInvalidOption)
	case ctx == nil:
		return nil, fmt.Errorf("%w: the context is nil", quorum.ErrInvalidOption)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	wal, first, err := prepare(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("sqlite store %s in %s: %w", name, path, explain(err, path))
	}
	// In WAL mode, NORMAL loses at most the latest commits in a power failure, which the store
	// tolerates; see record.go. In other modes it could corrupt the file.
	level := full
	if wal {
		level = normal
	}
	db, err := sql.Open("sqlite", dataSource(path, level))
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	s, err := newStore(ctx, m, name, db, opts...)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s.file.owned = true
	if first {
		if err := s.file.noteUnused(ctx); err != nil {
			return nil, errors.Join(s.file.wrap(err), db.Close())
		}
	}
	return s, nil
}

// connections is the pool size. One connection writes, and watches share the others.
const connections = 4

func dataSource(path string, level int) string {
	u := url.URL{Scheme: "file", Path: path, RawQuery: fmt.Sprintf("_pragma=busy_timeout(0)&_pragma=fullfsync(1)&_pragma=synchronous(%d)", level)}
	return u.String()
}

// prepare creates the file if it is missing, enables WAL mode for an empty database, and reports
// whether the database is in WAL mode. first reports that it created the first file ever in its
// directory.
func prepare(ctx context.Context, path string) (wal, first bool, err error) {
	first = untouched(filepath.Dir(path))
	// The file contains owner IDs, and SQLite would derive its mode from the umask. Only a new
	// file may be opened and closed here; see file.
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	switch {
	case err == nil:
		err = f.Close()
	case errors.Is(err, fs.ErrExist):
		first, err = false, nil
	}
	if err != nil {
		return false, false, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return false, false, err
	}
	db, err := sql.Open("sqlite", dataSource(path, full))
	if err != nil {
		return false, false, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	query := "PRAGMA main.journal_mode"
	if info.Size() == 0 {
		query += " = WAL"
	}
	var mode string
	err = retryBusy(ctx, func() error { return db.QueryRowContext(ctx, query).Scan(&mode) })
	return mode == "wal", first, err
}

// untouched reports whether a directory has never contained a file.
func untouched(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	never, sure := platform.Untouched(dir)
	_, err = dir.ReadDir(1)
	return never && sure && errors.Is(err, io.EOF)
}

// Opener returns the [quorum.Opener] for DSNs such as
//
//	sqlite:/var/lib/report/locks.db
//
// The only parameter is name, the store's name, which all processes must share. It defaults to the
// scheme and path. See [Open].
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"sqlite"}, Open: openDSN}
}

func openDSN(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
	name, path, err := opener.LocalPath(dsn, "file")
	if err != nil {
		return nil, err
	}
	store, err := Open(ctx, name, path)
	if err != nil {
		return nil, err // avoids a nil *Store in a non-nil interface
	}
	return store, nil
}
