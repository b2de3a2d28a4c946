package sim

import (
	"regexp"
	"strings"
	"testing"
)

func sizeOutput(t *testing.T, flags string) string {
	t.Helper()
	var out strings.Builder
	cmd := newSize()
	cmd.SetOut(&out)
	cmd.SetArgs(strings.Fields(flags))
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	if wide := regexp.MustCompile(`.{81,}`).FindString(out.String()); wide != "" {
		t.Errorf("wider than 80 columns: %q", wide)
	}
	return out.String()
}

func TestSizeRejectsAnEmptyList(t *testing.T) {
	for _, flag := range []string{"--order=", "--strategy="} {
		cmd := newSize()
		cmd.SetArgs([]string{flag})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), "must not be empty") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestSizeReportsStaleWritesAndSuggestsATTLThatAvoidsThem(t *testing.T) {
	t.Parallel()
	for _, renewal := range []string{"", "--renew-every 1s"} {
		flags := renewal + " --load calm --pause 8s --stores 3 --seeds 1 --ttl "
		short := sizeOutput(t, flags+"5s")
		suggested := regexp.MustCompile(`(?s)No TTL in the table is long enough .* Try a TTL of (\S+)\.`).FindStringSubmatch(short)
		manyStale := regexp.MustCompile(`(?m)^ +3 +5s +\d{6,} +0 +0 +\d{6,}$`).MatchString(short)
		if suggested == nil || !manyStale || strings.Contains(short, "no overlapping holders") {
			t.Fatalf("want many stale writes and a longer TTL, got:\n%s", short)
		}
		long := sizeOutput(t, flags+suggested[1])
		if !regexp.MustCompile(`(?m)^ +3 +\S+ +0 +0 +0 +0$`).MatchString(long) || strings.Contains(long, "No TTL") {
			t.Errorf("want no failures with the suggested TTL, got:\n%s", long)
		}
	}
}

// Without the margin, 7s would outlast the pause. A rare pause, or one that few runs sample at the worst moment, counts too.
func TestRecommendedTTLOutlastsThePauseAndTheMargin(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--pause 4s":           `(?ms)^ +3 +7s +\d{6} .*^3 stores, TTL 10s: `,
		"--pause 4s/year":      `(?m)^3 stores, TTL 10s: `,
		"--pause 4.56s":        `(?m)^3 stores, TTL 15s: `,
		"--pause 4s --hold 1s": `(?m)^3 stores, TTL 7s: `,
		"--pause 9s/year":      `No configuration meets the targets(?s:.*)Try a TTL of 23s`,
	} {
		if out := sizeOutput(t, "--load calm --stores 3 --seeds 1 --ttl 7s,10s,15s "+flags); !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s: want %s, got:\n%s", flags, want, out)
		}
	}
}

func TestRestartsWaitUntilTheQuorumCanSpareAStore(t *testing.T) {
	t.Parallel()
	out := sizeOutput(t, "--load calm --stores 3,5 --ttl 15s --seeds 1 --hold 2m --restarts 10s/hour")
	if harmless := regexp.MustCompile(`(?m)^ +[35] +15s +0 +0 +0 +0$`); len(harmless.FindAllString(out, -1)) != 2 {
		t.Errorf("want no failures, got:\n%s", out)
	}
}

func TestFiveStoresAreRecommendedForLongOutages(t *testing.T) {
	t.Parallel()
	if out := sizeOutput(t, "--load calm --stores 3,5 --ttl 15s --seeds 1 --restarts 10s/day --outage 8h/month"); !strings.Contains(out, "\n5 stores, TTL 15s: ") {
		t.Errorf("want five stores, got:\n%s", out)
	}
}
