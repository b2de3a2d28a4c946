//go:build unix

package acceptance

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/opener/credentials"
)

// OpenRotatable opens a store that is closed with the test. rotate gives it the credentials of another
// DSN, as a reload does.
func OpenRotatable(t *testing.T, o quorum.Opener, dsn string) (s quorum.Store, rotate func(to string)) {
	t.Helper()
	ctx, sources := credentials.Collect(t.Context())
	set, err := quorum.Open(ctx, []string{dsn}, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = set.Close() })
	s = set.Members()[0]
	return s, func(to string) {
		t.Helper()
		source := sources[s.Name()]
		if !source.Rotates(dsn, to) {
			t.Fatalf("%s is not accepted as a rotation of %s", to, dsn)
		}
		source.Rotate(to)
		dsn = to
	}
}

// AwaitRenewal repeats a renewal until it succeeds, as a Locker does.
func AwaitRenewal(t *testing.T, s quorum.Store, r quorum.Request) {
	t.Helper()
	var last error
	defer func() {
		if last != nil {
			t.Log("last error:", last)
		}
	}()
	Await(t, "a renewal to succeed", func() bool {
		_, last = s.Extend(t.Context(), r)
		return last == nil
	})
}
