package main

import (
	"compress/gzip"
	"database/sql"
	"os"
	"strings"

	"github.com/quorumlock/quorum/stores/sqlitestore"
)

// The only item is the database file, compressed with gzip.
func record(dsn string) {
	path := strings.TrimPrefix(dsn, "sqlite:")
	notes["boot"] = bootID()
	recordStore(open(sqlitestore.Opener(), dsn), func() [][]string {
		// Reading the file itself would release the store's locks on it, and miss the write-ahead log.
		backup := path + ".backup"
		defer os.Remove(backup)
		must(must(sql.Open("sqlite", path)).Exec("VACUUM INTO ?", backup))
		var compressed strings.Builder
		w := gzip.NewWriter(&compressed)
		must(w.Write(must(os.ReadFile(backup))))
		check(w.Close())
		return [][]string{{compressed.String()}}
	})
}
