package telemetry

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusDeliversInOrderUntilClosed(t *testing.T) {
	var b Bus[int]
	if b.Add(nil); b.Observed() {
		t.Error("nil counts as an observer")
	}
	var got []int
	b.Add(func(e int) { got = append(got, e) })
	b.Add(func(e int) { got = append(got, -e) })
	b.Emit(1)
	b.Close()
	if b.Emit(2); !slices.Equal(got, []int{1, -1}) {
		t.Errorf("delivered %v, want [1 -1]", got)
	}
}

func TestFlushWaitsForQueuedEventsWithinALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Bus[int]
		b.Queued(1)
		start := time.Now()
		b.Flush(t.Context())
		time.AfterFunc(time.Millisecond, func() { b.Queued(-1) })
		if b.Flush(t.Context()); time.Since(start) != flushTimeout+time.Millisecond {
			t.Errorf("both flushes took %v, want one timeout and 1ms", time.Since(start))
		}
	})
}
