package core_test

import (
	"strings"
	"testing"
)

// A round extends a, b and c with the lease's own token. Its repair adds a vote in d, whose response is slow but in time.
// A Force then reaches c, d and e, and its holder releases the lock before the repair arrives in e. Store c goes down,
// which is the only fault, so the next round must hear d before it proves the vote in e.
func TestPromotionHeedsAWitnessWhoseRepairIsInFlight(t *testing.T) {
	const (
		acquired   = "lease shared stores=5 renew=3s order=quorum; start; a granted 7; b granted 7; c granted 7; "
		firstRound = "a granted 7 readers=1; b granted 7 readers=1; e contended 9; e granted 9 readers=1; c granted 7 readers=1; "
		nextRound  = "?a granted 7 readers=1; ?b granted 7 readers=1; ?e granted 9 readers=1; ?c undelivered; "
	)
	for name, script := range map[string]string{
		"promotion":               acquired + "promote; " + firstRound,
		"extension and promotion": acquired + "extend 10s; " + firstRound + "promote; ",
	} {
		t.Run(name, func(t *testing.T) {
			sr := &runner{}
			play := func(script string) {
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
			}
			converts := func() bool { return strings.Contains(sr.out.String(), "convert to exclusive") }
			play(script + nextRound + "d granted 7 readers=1")
			if !converts() {
				play(nextRound + "d not-held 9 forced")
			}
			if converts() {
				play("a granted 10; b granted 10; e granted 10")
				t.Errorf("the replaced reader was promoted, although a witness could report the Force:\n%s", sr.output())
			}
		})
	}
}
