package kvstore

import (
	"testing"
	"time"
)

// A wrong guess counts as congestion if the cached version is this client's latest write.
func TestCacheMarksOnlyTheLatestWriteAsWritten(t *testing.T) {
	for name, overtaken := range map[string]bool{"a current read": false, "a read that a write overtakes": true} {
		s := &Store{cache: map[string]*entry{}}
		write := func(version string) { s.remember(&entry{lock: lock{key: "k"}, version: version, written: time.Now()}) }
		write("1")
		read, err := s.parseLock("k", Item{Version: "1"})
		if err != nil {
			t.Fatal(err)
		}
		if overtaken {
			write("2")
		}
		s.remember(read)
		if marked := !s.cached("k").written.IsZero(); marked == overtaken {
			t.Errorf("after %s: marked as written = %v, want %v", name, marked, !overtaken)
		}
	}
}
