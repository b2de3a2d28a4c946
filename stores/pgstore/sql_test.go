package pgstore_test

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
)

// Clients of several versions share the functions in a database, and often lack permission
// to replace them. To change a released function, add one with a new name.
func TestReleasedSQLIsUnchanged(t *testing.T) {
	for pattern, want := range map[string]string{"sql/*.sql": "e1d3aea1e5ea", "sql/v2/*.sql": "64dc95a48168"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.New()
		for _, file := range files { // sorted by name
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			sum.Write(text)
		}
		if got := hex.EncodeToString(sum.Sum(nil)[:6]); got != want {
			t.Errorf("%s has checksum %s, but was released with %s", pattern, got, want)
		}
	}
}
