//go:build linux

package session

import (
	"io"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
)

// The watcher repeats a rejected edit every few seconds, for as long as the process runs.
func TestWatcherDoesNotRetainTheSetsOfRejectedEdits(t *testing.T) {
	flags := &Flags{Flags: storeset.Flags{Stores: []string{"file:" + t.TempDir() + "?name=a"}, MaxTTL: time.Minute}}
	s, err := Open(t.Context(), flags, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(t.Context())
	w := s.WatchFiles(t.Context(), flags, nil)
	w.Stop()
	flags.NewSet.Stores = []string{"unix://" + t.TempDir() + "/no-server"} // cannot be combined with a store of one host
	edit, err := flags.readSets()
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := w.apply(t.Context(), edit); err == nil {
			t.Fatal("the edit was accepted")
		}
	}
	if len(w.opened) != 1 {
		t.Errorf("the watcher has %d sets, want only the current one", len(w.opened))
	}
}
