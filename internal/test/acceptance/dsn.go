package acceptance

import (
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
)

// WantStoreNames checks the store name that an opener derives from each DSN in want.
func WantStoreNames(t *testing.T, o quorum.Opener, want map[string]string) {
	t.Helper()
	for dsn, name := range want {
		set, err := quorum.Open(t.Context(), []string{dsn}, o)
		if err != nil {
			t.Errorf("%s: %v", dsn, err)
			continue
		}
		if got := set.Members()[0].Name(); got != name {
			t.Errorf("store name for %s = %s, want %s", dsn, got, name)
		}
		if err := set.Close(); err != nil {
			t.Errorf("%s: %v", dsn, err)
		}
	}
}

// SameServer fails the test unless a Locker detects that two members of its set are on
// one server. The stores must be unused.
func SameServer(t *testing.T, members ...quorum.Store) {
	t.Helper()
	set, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		t.Fatal(err)
	}
	l, err := quorum.New(set, longTimeouts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	Initialize(t, l)
	if err := l.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "same server") {
		t.Errorf("Check = %v, want an error that reports the duplicate server", err)
	}
}

// MustOpen returns the store for a DSN and closes it when the test ends.
func MustOpen(t *testing.T, o quorum.Opener, dsn string) quorum.Store {
	t.Helper()
	set, err := quorum.Open(t.Context(), []string{dsn}, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = set.Close() })
	return set.Members()[0]
}
