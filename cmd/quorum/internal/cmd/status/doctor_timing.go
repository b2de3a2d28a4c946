package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// sample holds the timing of one store response.
type sample struct {
	took        time.Duration
	local       time.Time     // midpoint between request and response
	server      time.Time     // the server's time, or zero if it reports none
	uncertainty time.Duration // of the server's time; see quorum.State
}

// timingFindings returns the findings about the latency and the clock of one store.
func timingFindings(store string, samples []sample) (all []finding) {
	add := func(s severity, format string, args ...any) {
		all = append(all, finding{severity: s, store: store, text: fmt.Sprintf(format, args...), measured: true})
	}
	if len(samples) > 0 {
		median, worst := roundTrips(samples)
		add(healthy, "median latency %v, maximum %v", roundDuration(median), roundDuration(worst))
	}
	if rate, uncertainty, ok := clockRate(samples); ok {
		switch {
		case rate-uncertainty > maxClockError || rate+uncertainty < -maxClockError:
			add(problem, "clock runs %.1f%% %s than this machine's (limit 1%%), so votes expire at the wrong time; check the server's time synchronization",
				100*max(rate, -rate), map[bool]string{true: "faster", false: "slower"}[rate > 0])
		case uncertainty <= maxClockError:
			add(healthy, "clock rate is within %.1f%% of this machine's", math.Ceil(1000*(max(rate, -rate)+uncertainty))/10)
		}
	}
	return all
}

// roundTrips returns the median and maximum latency. The first sample includes connecting.
func roundTrips(samples []sample) (median, worst time.Duration) {
	var all []time.Duration
	for _, s := range samples {
		all = append(all, s.took)
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)-1]
}

// roundDuration rounds a duration for display.
func roundDuration(d time.Duration) time.Duration {
	if d < 10*time.Millisecond {
		return d.Round(10 * time.Microsecond)
	}
	return d.Round(time.Millisecond)
}

// maxClockError is the tolerated difference between two clock rates. See quorum.Drift.
const maxClockError = 0.01

// clockRate compares a server's clock with the local one. A rate of 0.01 means that it runs 1%
// faster. uncertainty bounds the measurement error, since the server may have read its clock at any
// point between request and response. To minimize that error, clockRate uses the best sample in the
// first and in the last third: one with a fast response, and whose call did not start late. A late
// start, which is common on a busy machine, makes the server's clock seem further ahead.
func clockRate(samples []sample) (rate, uncertainty float64, ok bool) {
	third := len(samples) / 3
	if third == 0 || samples[0].server.IsZero() {
		return 0, 0, false
	}
	best := func(samples []sample) sample {
		return slices.MinFunc(samples, func(a, b sample) int {
			return cmp.Compare(a.server.Sub(b.server)+a.took, a.local.Sub(b.local)+b.took)
		})
	}
	from, to := best(samples[:third]), best(samples[len(samples)-third:])
	local := to.local.Sub(from.local)
	return float64(to.server.Sub(from.server)-local) / float64(local), float64((from.took+to.took)/2+to.uncertainty) / float64(local), true
}

// ttlFindings recommends a minimum TTL. By default a call times out after TTL/(N+1) with N stores,
// and a lease is renewed every TTL/3. A TTL is considered sufficient if the timeout is twice the
// slowest observed response, including connection setup.
func ttlFindings(members []quorum.Store, samples [][]sample, callLimit time.Duration) []finding {
	var slowest, minTTL time.Duration
	for k, m := range members {
		minTTL = max(minTTL, m.Limits().MinTTL)
		if len(samples[k]) > 0 {
			_, worst := roundTrips(samples[k])
			slowest = max(slowest, worst)
		}
	}
	if slowest == 0 {
		return nil // no store responded
	}
	if 2*slowest > callLimit {
		return []finding{{severity: warning, measured: true, text: fmt.Sprintf("the slowest response took %v, and calls time out after %v: "+
			"check the network and the load, or increase --call-limit (CallLimit in the Go API)", roundDuration(slowest), callLimit)}}
	}
	const step = 100 * time.Millisecond
	ttl := max(minTTL, (2*slowest*time.Duration(len(members)+1) + step - 1).Truncate(step))
	if ttl > core.DefaultTTL {
		return []finding{{severity: warning, measured: true, text: fmt.Sprintf("the measured latency requires a TTL of at least %v, which exceeds the default of %v; increase --ttl", ttl, core.DefaultTTL)}}
	}
	return []finding{{severity: healthy, measured: true, text: fmt.Sprintf("the measured latency requires a TTL of at least %v; the default of %v also allows for pauses", ttl, core.DefaultTTL)}}
}
