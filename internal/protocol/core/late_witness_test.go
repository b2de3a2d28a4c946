package core_test

import (
	"strings"
	"testing"
)

// A Force has replaced a reader in stores b and c. Store b, the only witness, misses one round, which proves the vote
// that a repair has added in c. In the promotion's round, b reports the Force in time, but after the other stores.
func TestPromotionHeedsAWitnessThatRespondsLast(t *testing.T) {
	sr := &runner{}
	play := func(script string) {
		for line := range strings.SplitSeq(script, "; ") {
			sr.printf("# %s", line)
			if err := sr.command(strings.Fields(line)); err != nil {
				t.Fatalf("%s: %v\n%s", line, err, sr.output())
			}
		}
	}
	play("lease shared renew=3s order=quorum; start; a granted 7; b granted 7")
	play("pass 200ms; c contended 9; c granted 9")
	play("pass 2800ms; a granted 7; c granted 9; b unknown")
	play("promote; a granted 7 readers=1; c granted 9 readers=1; b not-held 9 forced")
	if !strings.Contains(sr.out.String(), "LOST: forced") {
		play("a granted 10; c granted 10; b not-held 9 forced; pass 3s; a granted 10; c granted 10; state")
	}
	if out := sr.output(); strings.Contains(out, "CHANGED") || !strings.Contains(out, "LOST: forced") {
		t.Errorf("the replaced reader was promoted, although a witness reported the Force:\n%s", out)
	}
}
