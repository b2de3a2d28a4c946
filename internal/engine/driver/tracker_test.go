package driver

import (
	"slices"
	"testing"
)

func TestTrackerDrainsOnlyAfterClose(t *testing.T) {
	tr := NewTracker(func(index *int32) *int32 { return index })
	drained := func() bool {
		select {
		case <-tr.Drained:
			return true
		default:
			return false
		}
	}
	a, b, c := new(int32), new(int32), new(int32)
	tr.Add(a)
	if tr.Remove(a); drained() {
		t.Error("drained before Close")
	}
	for _, item := range []*int32{a, b, b} {
		tr.Add(item)
	}
	tr.Remove(a)
	if left := tr.Close(); !slices.Equal(left, []*int32{b}) || tr.Add(a) || !tr.Add(b) {
		t.Errorf("Close() returned %d items, or Add misjudged an item afterwards", len(left))
	}
	if tr.Replace(b, c); drained() || !slices.Contains(tr.All(), c) {
		t.Error("the successor is not tracked")
	}
	if tr.Remove(c); !drained() {
		t.Error("not drained after the last item was removed")
	}
}
