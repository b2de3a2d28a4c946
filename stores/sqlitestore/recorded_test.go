//go:build linux || darwin

package sqlitestore

import (
	"compress/gzip"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "sqlite*", func(t *testing.T, r recorded.Recording) {
		compressed, err := gzip.NewReader(strings.NewReader(r.Items[0][0]))
		if err != nil {
			t.Fatal(err)
		}
		path := newPath(t)
		database, err := io.ReadAll(compressed)
		if err := errors.Join(err, os.WriteFile(path, database, 0o600)); err != nil {
			t.Fatal(err)
		}
		m := testMachine(t, r.Uptime())
		m.boot, m.wall = r.Boot(), r.Time
		s, err := openPath(t.Context(), m, "a", path)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.file.server = r.Notes["server"] // a copy of the file counts as data loss
		r.Check(t, s)
	})
}
