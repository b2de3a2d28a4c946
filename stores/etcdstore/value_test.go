package etcdstore_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestValuesExpire(t *testing.T) {
	s, clock := store(t, client(t, cluster(t)...)), &manualClock{}
	etcdstore.SetClock(s, clock.now)
	declareNew(t, s)
	acceptance.ValueExpiry{
		Store:   s,
		Request: func(key string) quorum.Request { return newRequest(key, owner()) },
		Advance: clock.advance,
		Clean:   func() { etcdstore.CleanTexts(s) },
	}.Run(t)
}

// Reading a value takes one round trip, and so does a subsequent write.
// The counts are exact, because Once guarantees one round trip for a completed job.
func TestValueRoundTrips(t *testing.T) {
	w, c := wired(t, testserver.Etcd(t))
	s := store(t, c)
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	r := newRequest("k", owner())
	r.Keep = time.Hour
	for _, step := range []struct{ old, put, want, sent string }{
		{"", "", "", "read"},
		{"", "a", "a", "txn"},
		{"a", "b", "b", "txn"},
		{"a", "c", "b", "read"},
	} {
		w.take()
		now, complete, err := s.SwapValue(t.Context(), r, step.old, step.put)
		if sent := w.take(); now != step.want || !complete || err != nil || sent != step.sent {
			t.Errorf("SwapValue(%q, %q) = %q, %v, %v, and sent %q", step.old, step.put, now, complete, err, sent)
		}
	}
}

// After the revision decreases, the client reports the values as incomplete.
func TestValuesAreIncompleteAfterRestore(t *testing.T) {
	node, _, s := fresh(t)
	disk := node.CopyDisk()
	r := newRequest("k", owner())
	r.Keep = time.Hour
	swap := func(old, put string) (now string, complete bool) {
		await(t, slack, "the client to reconnect", func() bool {
			var err error
			now, complete, err = s.SwapValue(t.Context(), r, old, put)
			return err == nil
		})
		return now, complete
	}
	swap("", "a")
	swap("a", "b")
	if now, complete := swap("b", "c"); now != "c" || !complete {
		t.Errorf("before the restore: value = %q, complete = %v", now, complete)
	}
	node.RestartFrom(disk)
	if now, complete := swap("", ""); now != "" || complete {
		t.Errorf("after the restore: value = %q, complete = %v", now, complete)
	}
}
