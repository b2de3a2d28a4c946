package kvstore

import (
	"strconv"
	"testing"
)

func TestPruningBoundsBothItsWorkAndTheRecords(t *testing.T) {
	const current = 2 * maxCached
	records, examined := map[string]int{}, 0
	for now := range 8 * current {
		examined = 0
		prune(records, func(added int) bool { examined++; return now-added > current })
		if examined > pruneSample {
			t.Fatalf("one insertion examined %d records, want at most %d", examined, pruneSample)
		}
		records[strconv.Itoa(now)] = now
	}
	if n := len(records); n < current || n > current*3/2 {
		t.Errorf("%d records remain, of which %d are current", n, current)
	}
}
