package demo

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

func TestDemoShowsIncreasingTokensWhileStoresFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		if err := run(t.Context(), &out, Config{Duration: 10 * time.Second, Workers: 4, Seed: 3}, clock.Go()); err != nil {
			t.Error(err)
		}
		for _, part := range []string{
			`worker \d acquired the lock, token \d+, votes [a-e] [a-e] [a-e]`, `store [a-e] killed`, `store [a-e] restarted .* quarantined`,
			`store [a-e] left quarantine`, `worker \d has a long job`,
			`(?m)^overlaps: 0$`, `(?m)^tokens strictly increasing: yes \(\d+ tokens\)$`, `(?m)^[1-9]\d* acquisition`,
		} {
			if !regexp.MustCompile(part).MatchString(out.String()) {
				t.Errorf("the output does not match %s:\n%s", part, &out)
			}
		}
		checkEvents(t, out.String())
		if strings.Contains(out.String(), "\x1b") {
			t.Errorf("want only plain lines when stdout is not a terminal, got:\n%q", out.String())
		}
	})
}

// checkEvents checks that the events fit the screen and list no vote of a quarantined store.
func checkEvents(t *testing.T, out string) {
	t.Helper()
	events, _, _ := strings.Cut(out, "\n\n")
	change := regexp.MustCompile(`store (.) (restarted|left)`)
	quarantined := map[string]bool{}
	for line := range strings.SplitSeq(events, "\n") {
		if len(line) > width {
			t.Errorf("the line is too wide: %s", line)
		}
		if m := change.FindStringSubmatch(line); m != nil {
			quarantined[m[1]] = m[2] == "restarted"
		}
		_, votes, _ := strings.Cut(line, ", votes ")
		for store := range strings.FieldsSeq(votes) {
			if quarantined[store] {
				t.Errorf("store %s is quarantined: %s", store, line)
			}
		}
	}
}

func TestVoteIsListedWhileItIsRenewed(t *testing.T) {
	votes := []quorum.Vote{{Store: "a", Outcome: quorum.OutcomeUnknown, Token: 7}, {Store: "b", Outcome: quorum.OutcomeUnknown}}
	if got := voters(votes); got != "a" {
		t.Errorf("voters = %q, want a", got)
	}
}
