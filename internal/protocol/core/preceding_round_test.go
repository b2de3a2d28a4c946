package core_test

import (
	"strings"
	"testing"
)

// In each case, a Force has replaced the lease, and a vote above its token was proven while the witnesses were silent. The
// holder's request then arrives during a renewal that has succeeded, but still awaits a witness.
func TestRequestDuringARenewalHeedsAWitness(t *testing.T) {
	const threeStores = "renew=3s order=quorum; start; a granted 7; b granted 7; pass 200ms; c contended 9; c granted 9; " +
		"pass 2800ms; a granted 7; c granted 9; b unknown; pass 3s; a granted 7; c granted 9; "
	// The Force has reached c, d and e. Store c is down, and d has granted a repair whose response was lost.
	const fiveStores = "lease shared stores=5 renew=3s order=quorum; start; " +
		"a granted 7; b granted 7; c granted 7; pass 200ms; d unknown; e contended 9; e granted 9; " +
		"pass 2800ms; a granted 7; b granted 7; e granted 9; c undelivered; d unknown; " +
		"pass 3s; a granted 7; b granted 7; e granted 9; c undelivered; "
	const promotion = "promote; ?a granted 7 readers=1; ?b granted 7 readers=1; ?e granted 9 readers=1; ?c undelivered; " +
		"d not-held 9 forced; ?a granted 10; ?b granted 10; ?e granted 10"
	for name, script := range map[string]string{
		"promotion while a repair is in flight": fiveStores + promotion,
		"extension and promotion while a repair is in flight": fiveStores +
			"extend 10s; ?a granted 7; ?b granted 7; ?e granted 9; ?c undelivered; " + promotion,
		// The renewal's request to b is lost, and b would respond to the next one immediately.
		"promotion while a request is lost": "lease shared " + threeStores + "promote; " +
			"?a granted 7 readers=1; ?c granted 9 readers=1; pass 1s; b unknown; ?b not-held 9 forced; ?a granted 10; ?c granted 10",
		"demotion": "lease " + threeStores + "demote; b not-held 9 forced; ?b not-held 9 forced",
		"repeated extensions": "lease " + threeStores +
			strings.Repeat("extend 10s; ?a granted 7; ?c granted 9; ", 5) + "b not-held 9 forced",
	} {
		t.Run(name, func(t *testing.T) {
			sr := &runner{}
			for line := range strings.SplitSeq(script, "; ") {
				line, optional := strings.CutPrefix(line, "?") // a response that applies only if the store has been queried
				if _, inFlight := sr.seq[int(line[0]-'a')]; optional && !inFlight {
					continue
				}
				sr.printf("# %s", line)
				if err := sr.command(strings.Fields(line)); err != nil {
					t.Fatalf("%s: %v\n%s", line, err, sr.output())
				}
			}
			if out := sr.output(); strings.Contains(out, "CHANGED") || !strings.Contains(out, "LOST: forced") {
				t.Errorf("the replaced lease has survived, although a witness could report the Force:\n%s", out)
			}
		})
	}
}
