package expvarlocks_test

import (
	"encoding/json"
	"expvar"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/observe/expvarlocks"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestLockerMetrics(t *testing.T) { synctest.Test(t, testLockerMetrics) }

func testLockerMetrics(t *testing.T) {
	locks, err := quorum.New(memstore.New("memory", memstore.WithClock(clock.Go())), quorum.WithClock(clock.Go()))
	if err != nil {
		t.Fatal(err)
	}
	expvarlocks.Publish("locks", locks)
	for _, key := range []string{"released", "held", "lost"} {
		lease, err := locks.Acquire(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		if key == "released" {
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := locks.TryAcquire(t.Context(), "held"); err == nil {
		t.Fatal("TryAcquire of a held lock succeeded")
	}
	synctest.Wait() // events may arrive after their call returns
	got := map[string]any{}
	if err := json.Unmarshal([]byte(expvar.Get("locks").String()), &got); err != nil {
		t.Fatal(err)
	}
	delete(got, "waited_seconds")
	delete(got, "held_seconds")
	want := map[string]any{
		"held": 2.0, "acquisitions": map[string]any{"acquired": 3.0, "held": 1.0}, "renewals": map[string]any{}, "losses": map[string]any{},
		"store_errors": map[string]any{}, "spare_stores": 0.0,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("metrics = %v, want %v", got, want)
	}
	if err := locks.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(expvar.Get("locks").String()), &got); err != nil {
		t.Fatal(err)
	}
	if got["held"] != 0.0 || got["spare_stores"] != nil || !reflect.DeepEqual(got["losses"], map[string]any{"closed": 2.0}) {
		t.Errorf("unexpected metrics after Close: %v", got)
	}
}
