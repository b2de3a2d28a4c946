//go:build unix

package acceptance

import (
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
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

// PausesLogins checks that a store pauses logins after repeated rejections, and that it recovers once the
// server accepts the password or the DSN has another one. accept makes the server accept a password.
func PausesLogins(t *testing.T, o quorum.Opener, dsn func(password string) string, accept func(password string)) {
	t.Helper()
	rejected := func(s quorum.Store) bool {
		_, err := s.Acquire(t.Context(), Request("k", Owner(), time.Minute))
		return errors.Is(err, fs.ErrPermission)
	}
	s, _ := OpenRotatable(t, o, dsn("late"))
	Await(t, "a rejection", func() bool { return rejected(s) })
	time.Sleep(time.Second) // the next pause is this long
	began := time.Now()
	Await(t, "another rejection", func() bool { return rejected(s) })
	accept("late")
	if !rejected(s) && time.Since(began) < time.Second/2 { // on a slow machine, the pause may be over
		t.Error("the store repeated a rejected login immediately")
	}
	Await(t, "a login after the pause", func() bool { return !rejected(s) })

	s, rotate := OpenRotatable(t, o, dsn("wrong"))
	Await(t, "a rejection", func() bool { return rejected(s) })
	time.Sleep(time.Second / 2)
	Await(t, "another rejection", func() bool { return rejected(s) })
	rotate(dsn("late"))
	if rejected(s) {
		t.Error("a new password did not end the pause")
	}
}
