package status

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/stores/pgstore"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// hinting is a store that has a hint, which it also gives as advice for the log.
type hinting struct{ quorum.Store }

func (hinting) Hints() []string { return []string{"install a function"} }

func (h hinting) Advice() []string { return h.Hints() }

func TestDoctorDoesNotFailForAStoresHints(t *testing.T) {
	found := storeFindings(&quorum.Status{}, quorum.StoreStatus{Name: "a"}, hinting{memstore.New("a")}, nil, nil)
	if want := []finding{{severity: healthy, store: "a", text: "hint: install a function"}}; !slices.Equal(found, want) {
		t.Errorf("got %+v, want %+v", found, want)
	}
}

// fakeSamples returns samples from a server with the given clock rate and round-trip time.
func fakeSamples(rate float64, took time.Duration) (all []sample) {
	start := time.Now()
	for i := range sampleCount {
		at := time.Duration(i) * sampleInterval
		all = append(all, sample{took: took, local: start.Add(at), server: start.Add(-time.Hour + time.Duration(rate*float64(at)))})
	}
	return all
}

func TestDoctorComparesClocks(t *testing.T) {
	for name, tc := range map[string]struct {
		rate float64
		took time.Duration
		want string // part of the finding, or empty if the result is inconclusive
	}{
		"same":               {1, time.Millisecond, "within 0.1% of this machine's"},
		"fast":               {1.05, time.Millisecond, "runs 5.0% faster"},
		"slow":               {0.95, time.Millisecond, "runs 5.0% slower"},
		"high latency":       {1, 50 * time.Millisecond, ""},
		"fast, high latency": {1.2, 50 * time.Millisecond, "runs 20.0% faster"},
	} {
		found := ""
		for _, f := range storeFindings(&quorum.Status{}, quorum.StoreStatus{Name: "a"}, memstore.New("a"), fakeSamples(tc.rate, tc.took), nil) {
			if strings.Contains(f.text, "clock") {
				found = f.text
			}
		}
		if !strings.Contains(found, tc.want) || tc.want == "" && found != "" {
			t.Errorf("%s: found %q, want %q", name, found, tc.want)
		}
	}
}

func TestDoctorDoesNotMistakeACoarseClockForClockDrift(t *testing.T) {
	for phase := time.Duration(0); phase < time.Second; phase += 50 * time.Millisecond {
		samples := fakeSamples(1, time.Millisecond)
		for i := range samples {
			samples[i].server, samples[i].uncertainty = samples[i].server.Add(phase).Truncate(time.Second), time.Second
		}
		if found := timingFindings("a", samples); len(found) != 1 {
			t.Errorf("phase %v: got %+v, want no finding about the clock", phase, found)
		}
	}
}

func TestDoctorDoesNotMistakeALateCallForClockDrift(t *testing.T) {
	for _, late := range []int{0, sampleCount - 1} {
		samples := fakeSamples(1, 2*time.Millisecond)
		samples[late].took, samples[late].server = time.Millisecond, samples[late].server.Add(50*time.Millisecond)
		if found := timingFindings("a", samples); len(found) != 2 || found[1].severity != healthy {
			t.Errorf("call %d started late: got %+v, want a healthy clock", late, found)
		}
	}
}

func TestDoctorRecommendsMinimumTTL(t *testing.T) {
	three := []quorum.Store{memstore.New("a"), memstore.New("b"), memstore.New("c")}
	for took, want := range map[time.Duration]string{
		time.Millisecond:       "TTL of at least 100ms",
		30 * time.Millisecond:  "TTL of at least 300ms",
		501 * time.Millisecond: "increase --call-limit",
	} {
		found := ttlFindings(three, [][]sample{fakeSamples(1, took), nil, fakeSamples(1, time.Microsecond)}, core.MaxDefaultCallLimit)
		if len(found) != 1 || !strings.Contains(found[0].text, want) {
			t.Errorf("latency %v: got %+v, want %q", took, found, want)
		}
	}
	if found := ttlFindings(three, make([][]sample, 3), core.MaxDefaultCallLimit); found != nil {
		t.Errorf("got %+v without any responses, want no findings", found)
	}
}

func TestDoctorReportsListingFailures(t *testing.T) {
	found := storeFindings(&quorum.Status{}, quorum.StoreStatus{Name: "a"}, memstore.New("a"), nil, errors.New("NOPERM"))
	if len(found) != 1 || found[0].severity != warning || !strings.Contains(found[0].text, "NOPERM") {
		t.Errorf("got %+v", found)
	}
}

// If a signature changed, doctor would silently omit the store's hints.
var (
	_ setupHinter    = (*pgstore.Store)(nil)
	_ handoverHinter = (*pgstore.Store)(nil)
	_ handoverHinter = (*redisstore.Store)(nil)
	_ addressChecker = (*redisstore.Store)(nil)
)
