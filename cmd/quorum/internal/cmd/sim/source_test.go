package sim

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

func TestSimFlagsOverrideRandomParameters(t *testing.T) {
	t.Parallel()
	w := randomSource{stores: 4, strategy: "unanimous", ttl: 3e9, order: "first-then-rest", drift: "2%", clients: 3, duration: 9e9}
	if err := w.check(func(string) bool { return true }); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(20) {
		c := w.config(seed, false)
		if c.Stores != 4 || c.Rule.Need() != 4 || c.TTL != 3e9 || c.Order != core.FirstThenRest || c.Work.AnyWay != 0 ||
			c.DriftPPM != 20_000 || c.Clients != 3 || c.Duration != 9e9 {
			t.Fatalf("seed %d: %+v", seed, c)
		}
	}
	want := "quorum sim --seed 5 --stores 4 --strategy unanimous --ttl 3s --order first-then-rest --drift 2% --clients 3 --duration 9s --trace"
	if got := replayCommand(&w, 5); got != want {
		t.Errorf("replay command:\n%s\nwant:\n%s", got, want)
	}
}

// A violation is printed with its seed, the command that repeats it, and a short
// list of faults.
func TestSimReportsViolations(t *testing.T) {
	t.Parallel()
	w := randomSource{strategy: "majority", drift: "1%"}
	if err := w.check(func(string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	w.base.Bugs = core.BugOneOwner
	r := &seedRunner{run: func(seed uint64) *sim.Report { return runSeed(&w, seed, false) }, progress: newProgress(nil, 60)}
	total := r.all(1, 60, 2, make(chan os.Signal))
	if len(r.failed) == 0 || total.Runs != 60 {
		t.Fatalf("%d runs, %d failed; want 60 runs and a violation from the injected bug", total.Runs, len(r.failed))
	}
	var out bytes.Buffer
	writeViolations(&out, r.failed, &w, "v1.2.3")
	first := r.failed[0]
	for _, part := range []string{
		`FAILED seeds: \d+`, `seed ` + fmt.Sprint(first.Seed) + `, at \S+s, [a-z ]+: `,
		`replay: quorum sim --seed ` + fmt.Sprint(first.Seed) + ` --trace    # with quorum v1.2.3\n`, `minimized faults:\n  network: `,
	} {
		if !regexp.MustCompile(part).MatchString(out.String()) {
			t.Errorf("output does not match %q:\n%s", part, out.String())
		}
	}
	if again := runSeed(&w, first.Seed, true); again.Violations[0].String() != first.Violations[0].String() {
		t.Errorf("replay of seed %d reports %v, want %v", first.Seed, again.Violations[0], first.Violations[0])
	}
}

func TestReplayCommandQuotesThePath(t *testing.T) {
	t.Parallel()
	w := fileSource{path: "my files/a.yaml"}
	if got, want := replayCommand(&w, 5), "quorum sim --file 'my files/a.yaml' --seed 5 --trace"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
