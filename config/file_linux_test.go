package config_test

import (
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// The system-wide file may be readable only by root and services. Other users can still configure
// different stores.
func TestUnreadableFileMattersOnlyWithoutOtherStores(t *testing.T) {
	testserver.RequireRoot(t)
	environ := []string{"QUORUM_CONFIG=" + write(t, "locks.yaml", "stores: memory://a\n")}
	runtime.LockOSThread() // only this thread changes its user
	defer runtime.UnlockOSThread()
	if err := syscall.Setfsuid(54321); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Setfsuid(0) }()
	s, _, err := config.Read("", "default", environ)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Stores(); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("without other stores: %v", err)
	}
	s, _, err = config.Read("", "default", append(environ, "QUORUM_STORES=memory://b"))
	if err != nil {
		t.Fatal(err)
	}
	if stores, err := s.Stores(); err != nil || len(stores) != 1 {
		t.Errorf("with other stores: %q, %v", stores, err)
	}
}
