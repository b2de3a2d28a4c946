package semaphore

import (
	"testing"
	"time"
)

func TestMeanHoldResistsOutliers(t *testing.T) {
	for name, tc := range map[string]struct {
		holds []time.Duration
		want  time.Duration
	}{
		"no hold":                     {nil, 0},
		"an instant hold is known":    {[]time.Duration{0}, 1},
		"the first counts double":     {[]time.Duration{10 * ms}, 20 * ms},
		"the latest counts a quarter": {[]time.Duration{10 * ms, 60 * ms}, 30 * ms},
		"stall after short holds":     {[]time.Duration{ms, time.Hour}, 64 * ms},
		"stall after long holds":      {[]time.Duration{time.Second, time.Hour}, 2500 * ms},
	} {
		var h Holds
		for _, hold := range tc.holds {
			h.Record(hold)
		}
		if h.Mean() != tc.want {
			t.Errorf("%s: the mean is %v, want %v", name, h.Mean(), tc.want)
		}
	}
}
