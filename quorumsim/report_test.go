package quorumsim

import (
	"strings"
	"testing"
	"time"
)

// The simulator does not check the writes of jobs itself, so these violations reach the page separately.
func TestPageNamesAStaleWrite(t *testing.T) {
	const script = "0s 0 acquire report\n5s 1 acquire report\n26s 1 write report open\n30s 0 write report open anyway"
	cutOff := []Fault{{Kind: Partition, From: time.Second, To: 30 * time.Second, Clients: []int{0}}}
	for want, noFence := range map[string][]string{"A guarantee was broken: stale": {"open"}, "No guarantee was broken": nil} {
		r := mustRun(t, Config{Clients: 2, TTL: 5 * time.Second, NoFence: noFence, Faults: cutOff, Script: script, Trace: true}, 1)
		var page strings.Builder
		if err := r.Page(&page); err != nil || !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q; error: %v, violations: %v", want, err, r.Violations)
		}
	}
}
