package scenario

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

func TestParseReadsEveryField(t *testing.T) {
	t.Parallel()
	f, err := Parse([]byte(`
stores: 4
strategy: unanimous
order: first-then-rest
ttl: 3s
max-ttl: 9s
call-limit: 200ms
renew-every: 500ms
mistake: [one-owner, no-tombstones, forgets-unseen]
drift: 2.5%
clients: 3
keys: 2
duration: 20s
network: {latency: 2ms, jitter: 5ms, loss: 1%, doubled: 0.5%, late: 2%, late-by: 4s}
faults:
  - {kind: partition-answers, at: 1s, for: 2s, stores: [a, d], clients: [2]}
  - {kind: clock-step, at: 4s, stores: [b], by: -3s}
  - {kind: lossy, at: 5s, for: 1s, stores: [c], by: 20%}
workload: {hold: 4s, think: 1s, wait: 6s, shared: 10%}
`))
	if err != nil {
		t.Fatal(err)
	}
	c := f.config
	if c.Stores != 4 || c.Rule.Need() != 4 || c.Order != core.FirstThenRest || c.TTL != 3*time.Second || c.MaxTTL != 9*time.Second ||
		c.CallLimit != 200*time.Millisecond || c.RenewEvery != 500*time.Millisecond || c.Bugs != core.BugOneOwner ||
		c.Mutant != sim.NoTombstones|sim.ForgetsUnseen || c.DriftPPM != 25_000 || c.Clients != 3 || c.Keys != 2 || c.Duration != 20*time.Second {
		t.Errorf("unexpected config: %+v", c)
	}
	if want := (sim.Noise{Base: 2e6, Spread: 5e6, Loss: 10_000, Double: 5_000, Late: 20_000, LateBy: 4e9}); c.Plan.Noise != want {
		t.Errorf("network = %+v, want %+v", c.Plan.Noise, want)
	}
	want := []string{
		"partition of answers at 1s for 2s, stores ad, clients [2]", "clock step at 4s, stores b, by -3s", "lossy at 5s for 1s, stores c, 200000 ppm",
	}
	for i, f := range c.Plan.Faults {
		if f.String() != want[i] {
			t.Errorf("fault %d is %q, want %q", i, f, want[i])
		}
	}
	if w := c.Work; w.Hold != 4*time.Second || w.Think != time.Second || w.Wait != 6*time.Second || w.Shared != 100_000 {
		t.Errorf("unexpected workload: %+v", w)
	}
}

// Each error names the field that is wrong.
func TestParseRejectsInvalidFields(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ text, says string }{
		{"stroes: 3", "field stroes not found"},
		{"\ufeff \r\n", "the file is empty"},
		{"stores: 17", "stores: 17 is not between 1 and 16"},
		{"ttl: 3s\nstores: many", "line 2: "},
		{"ttl: 3s\nstore: 5", "line 2: field store not found"},
		{"stores: 3\n\tttl: 3s", "line 2: "},
		{"", "the file is empty"},
		{"stores: 3\nfaults:\n  - {kind: crash, at: 1s, for: 2, stores: [a]}", `line 3: "2" is not a duration`},
		{"network:\n  loss: 1", `line 2: "1" needs a percent sign; use 1%`},
		{"duration: 30d", "duration 720h0m0s must be between 0s and 24h"},
		{"clients: -1", "clients: -1 is not between 1"},
		{"\ufeffttl: 3", `line 1: "3" is not a duration such as 1.5s`},
		{"ttl: -3s", `"-3s" is not a duration`},
		{"ttl: 20ms", "TTL 20ms"},
		{"drift: 3", `drift: "3" needs a percent sign; use 3%`},
		{"drift: 90%", "drift: 90% is not between"},
		{"strategy: any", `strategy: "any" is neither`},
		{"order: random", `order: "random" is not one of`},
		{"ttl: 15s\nrenew-every: 10s", "renewal interval 10s must be at most half of the TTL"},
		{"mistake: [redlock, typo]", `mistake: "typo" is not one of plain-maximum`},
		{"mistake: typo", `mistake: "typo" is not one of plain-maximum`},
		{"breaks: nothing", `breaks: unknown checker "nothing"`},
		{"network: {loss: 101%}", `"101%" is not a percentage`},
		{"faults: [{kind: flood}]", `faults: entry 1: kind: "flood" is not one of partition, partition-requests`},
		{"faults: [{kind: crash}]", "faults: entry 1: stores: crash requires at least one store"},
		{"faults: [{kind: crash, stores: [f]}]", `faults: entry 1: stores: "f" is not in the range a to e`},
		{"faults: [{kind: pause, stores: [a]}]", "faults: entry 1: stores: pause applies to clients, not stores"},
		{"faults: [{kind: pause, clients: [2]}]", `faults: entry 1: clients: "2" is not in the range 0 to 1`},
		{"faults: [{kind: pause, at: 2m}]", "faults: entry 1: at: 2m0s is after the end of the run, 1m0s"},
		{"faults: [{kind: slow, stores: [a]}]", "faults: entry 1: by: slow needs a duration"},
		{"faults: [{kind: slow, stores: [a], by: 5%}]", "faults: entry 1: by: slow needs a duration"},
		{"faults: [{kind: lossy, stores: [a], by: 5s}]", "faults: entry 1: by: lossy needs a percentage"},
		{"faults: [{kind: crash, stores: [a], by: 5s}]", "faults: entry 1: by: crash takes no value"},
		{"swarm: true\nfaults: [{kind: crash, stores: [a]}]", "faults: swarm generates random faults"},
		{"script: 1s 0 acquire k0\nworkload: {hold: 1s}", "workload: use either a script or"},
		{"script: '# nothing'", "script: no steps found"},
		{"script: 1s 0 acquire", "script: line 1: \"1s 0 acquire\": expected a time"},
		{"script: soon 0 acquire k0", `script: line 1: time "soon"`},
		{"script: 2m 0 acquire k0", `script: line 1: time "2m"`},
		{"script: 1s 2 acquire k0", `script: line 1: client "2" is not in the range 0 to 1`},
		{"keys: 2\nscript: 1s 0 acquire k2", `script: line 1: key "k2" is not in the range k0 to k1`},
		{"script: 1s 0 release report", `script: line 1: key "report" is not acquired by an earlier line`},
		{"clients: [east, east]", "clients: east is listed twice"},
		{"stores: [east coast, b]", `stores: "east coast" is not a single word`},
		{"clients: [east, west]\nscript: 1s 0 acquire k0", `script: line 1: client "0" is not one of east, west`},
		{"stores: [x, y, z]\nfaults: [{kind: crash, stores: [a]}]", `faults: entry 1: stores: "a" is not one of x, y, z`},
		{"script: 1s 0 steal k0", `script: line 1: "steal k0" is not one of: acquire`},
		{"script: 1s 0 acquire k0 wait=soon", "script: line 1: wait=soon: must be a positive duration"},
		{"script: 1s 0 acquire k0 ttl=2m", "script: line 1: ttl=2m: must be between 100ms and the maximum TTL, 1m0s"},
		{"script: 1s 0 acquire k0 quickly", `script: line 1: "quickly" is not one of wait=D`},
		{"script: 1s 0 extend k0 never", `script: line 1: extend TTL "never"`},
	} {
		if _, err := Parse([]byte(tc.text)); err == nil || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s\n  got  %v\n  want %s", tc.text, err, tc.says)
		}
	}
}

// The script uses each verb and option once.
func TestScriptRunsEveryAction(t *testing.T) {
	t.Parallel()
	f, err := Parse([]byte(`
stores: 3
clients: 3
duration: 30s
max-ttl: 20s
script: |
  0s  0 acquire k0 ttl=2s norenew
  1s  0 write   k0
  1s  0 extend  k0 10s
  2s  1 acquire k0 try
  3s  2 acquire k0
  4s  2 cancel  k0
  5s  0 release k0
  6s  1 acquire k0 shared maxhold=2s
  6s  2 acquire k0 shared wait=1s
`))
	if err != nil {
		t.Fatal(err)
	}
	r := mustShow(t, f)
	var got []string
	for _, e := range r.Trace.Events {
		switch e.What {
		case sim.Acquires, sim.Fails, sim.Loses, sim.GivesBack, sim.WriteDone:
			got = append(got, e.At.Round(10*time.Millisecond).String()+" "+string(rune('0'+e.Client))+" "+e.What.String())
		}
	}
	want := "0s 0 acquires, 1s 0 write accepted, 1s 0 write accepted, 2s 1 fails, 4s 2 fails, 5s 0 releases, 6s 1 acquires, 6s 2 acquires, 8s 1 loses"
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("events:\n%s\nwant:\n%s", text, want)
	}
}

// The page and violations use the scenario's names for clients, stores and keys.
func TestReportsUseCustomNames(t *testing.T) {
	t.Parallel()
	f, err := Parse([]byte(`
stores: [one, two, three]
clients: [east, west]
duration: 10s
mistake: forgets-unseen
faults:
  - {kind: partition, at: 0s, for: 10s, clients: [east], stores: [three]}
  - {kind: forget, at: 2s, for: 100ms, stores: [two]}
script: |
  0s east acquire invoices
  3s west acquire report
  4s west acquire invoices
`))
	if err != nil {
		t.Fatal(err)
	}
	r := mustShow(t, f)
	if len(r.Violations) == 0 || !strings.Contains(r.Violations[0].Text, "of west") || !strings.Contains(r.Violations[0].Text, "hold invoices") {
		t.Errorf("violations = %v, want the names west and invoices", r.Violations)
	}
	var text strings.Builder
	if err := simpage.Text(&text, r.Trace, r.Violations); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"east requests invoices", "west acquires report", "FAULT: store two down"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the trace does not contain %q:\n%s", want, &text)
		}
	}
}

// The diagram in README.md is generated from this scenario.
func TestREADMEScenarioHasNoViolations(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/store-dies.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if r := mustShow(t, f); len(r.Violations) > 0 {
		t.Errorf("unexpected violations: %v", r.Violations)
	}
}

// FuzzParse checks that every scenario accepted by Parse can be run.
func FuzzParse(f *testing.F) {
	for _, name := range Modes() {
		f.Add(Source(name))
	}
	f.Add([]byte("stores: 3\nnetwork: {loss: 200%}\nfaults:\n  - {kind: restart, at: -1s}\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		file, err := Parse(text)
		if err != nil {
			return
		}
		config := file.Config(false)
		if err := config.Check(); err != nil {
			t.Errorf("Parse accepted an invalid scenario: %v\n%s", err, text)
		}
	})
}
