//go:build linux

package handle

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyOldReasonsAreRemoved(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	old, recent := Handle{Token: 1}, Handle{Token: 2}
	for _, h := range []Handle{old, recent} {
		if err := os.Mkdir(filepath.Dir(SocketPath(h)), 0o700); err != nil {
			t.Fatal(err)
		}
		LeaveReason(h, os.ErrClosed)
	}
	if err := os.Chtimes(reasonPath(SocketPath(old)), time.Time{}, time.Now().Add(-2*reasonLifetime)); err != nil {
		t.Fatal(err)
	}
	RemoveOldReasons()
	if left, _ := os.ReadDir(os.TempDir()); len(left) != 1 || ReadReason(recent) == nil {
		t.Errorf("got %v, want only the directory of the recent reason", left)
	}
}
