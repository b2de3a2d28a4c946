//go:build linux

package bench

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

// plan is the duration of a measurement.
type plan struct {
	rounds int
	length time.Duration // of one sample
}

// planned returns a plan, which -quick shortens.
func planned(rounds int, length time.Duration) plan {
	if *quick {
		return plan{max(rounds/3, 1), length / 2}
	}
	return plan{rounds, length}
}

// pattern is the way in which goroutines use uncontended keys.
type pattern struct {
	goroutines int
	keys       int  // that each goroutine cycles through; 0 means a new key for every lock
	turns      bool // two clients alternate; with an odd number of keys, every lock changes hands
}

// One goroutine uses many keys, because a store's fast path may apply only to the last one, and the
// key determines which stores are queried.
var (
	oneClient      = pattern{goroutines: 1, keys: 15}
	oneOnNewKeys   = pattern{goroutines: 1}
	twoInTurns     = pattern{goroutines: 1, keys: 15, turns: true}
	fewGoroutines  = pattern{goroutines: 8, keys: 1}
	manyGoroutines = pattern{goroutines: 128, keys: 1}
	manyOnNewKeys  = pattern{goroutines: 128}
)

// alternating uses two clients in turn. It is not safe for concurrent use.
type alternating [2]locks

func (a *alternating) acquire(ctx context.Context, key string) (held, error) {
	a[0], a[1] = a[1], a[0]
	return a[0].acquire(ctx, key)
}

// uncontended measures goroutines that share a client and lock different keys.
func (s *servers) uncontended(rows []row, use pattern, p plan) *setting {
	s.contending = false
	clients := map[string][]locks{}
	for _, r := range rows {
		client := r.open(s)
		if use.turns {
			client = &alternating{client, r.open(s)}
		}
		clients[r.name] = slices.Repeat([]locks{client}, use.goroutines)
		s.warm(r, clients[r.name]...)
	}
	return interleave(rows, p.rounds, func(r row, round int) sample {
		key := keys(r, round+1, true)
		if reused := keys(r, 0, false); use.keys > 0 {
			key = func(worker, cycle int) string { return reused(worker*use.keys+cycle%use.keys, 0) }
		}
		m, cycles := s.sample(r, load{locks: clients[r.name], workers: use.goroutines, key: key, length: p.length})
		if i := slices.IndexFunc(cycles, func(c cycle) bool { return c.err != nil }); i >= 0 {
			s.tb.Logf("%s: %.1f%% of the cycles failed: %v", r.name, 100*(1-m["success"]), cycles[i].err)
		}
		return m
	})
}

// contended measures goroutines that compete for one key and hold it for a millisecond. They
// are spread over the given number of clients. Waits that are canceled at the end count towards
// the longest wait.
func (s *servers) contended(rows []row, contenders, clientCount int, p plan) *setting {
	s.contending = true
	clients := map[string][]locks{}
	for _, r := range rows {
		for range clientCount {
			clients[r.name] = append(clients[r.name], r.open(s))
		}
		// If all clients connect at once on a busy machine, redsync on rueidis keeps timing out and reconnecting.
		for group := range slices.Chunk(clients[r.name], 8) {
			s.warm(r, group...)
		}
	}
	return interleave(rows, p.rounds, func(r row, round int) sample {
		key := keys(r, round+1, false)(0, 0)
		m, cycles := s.sample(r, load{
			locks: clients[r.name], workers: contenders, hold: time.Millisecond, length: p.length, contended: true,
			key: func(int, int) string { return key },
		})
		figures, exclusive := contention(cycles, contenders)
		if !exclusive {
			s.tb.Errorf("%s: two clients held the lock at the same time", r.name)
		}
		maps.Copy(m, figures)
		return m
	})
}

// contention evaluates the cycles of one key, ordered by when Acquire returned. A handover lasts
// from a holder's call of Release to the next return from Acquire.
func contention(cycles []cycle, contenders int) (m sample, exclusive bool) {
	wins := make([]float64, contenders)
	var longest, released, unused, used time.Duration
	var holds, handovers float64
	exclusive = true
	for _, c := range cycles {
		longest = max(longest, c.held-c.requested)
		if c.releasing == 0 {
			continue // never held
		}
		if c.held < released {
			exclusive = false
		}
		if released > 0 {
			unused += c.held - released
			handovers++
		}
		wins[c.worker]++
		used += c.releasing - c.held
		holds++
		released = c.releasing
	}
	m = sample{"longest": micros(longest), "fairness": slices.Min(wins) / max(slices.Max(wins), 1)}
	if holds > 0 {
		m["hold"] = micros(used) / holds
	}
	if handovers > 0 {
		m["handover"] = micros(unused) / handovers
	}
	return m, exclusive
}

func TestContentionMeasuresHoldsAndHandoversAndDetectsOverlap(t *testing.T) {
	const us = time.Microsecond
	cycles := []cycle{
		{worker: 0, held: 10 * us, releasing: 11 * us},
		{worker: 1, held: 21 * us, releasing: 22 * us},
		{worker: 0, requested: 15 * us, held: 52 * us, releasing: 53 * us},
		{worker: 1, requested: 30 * us, held: 90 * us, err: context.DeadlineExceeded},
	}
	want := sample{"hold": 1, "handover": 20, "fairness": 0.5, "longest": 60}
	if got, exclusive := contention(cycles, 2); !exclusive || !maps.Equal(got, want) {
		t.Errorf("contention = %v, %t; want %v, true", got, exclusive, want)
	}
	cycles[0].releasing = 25 * us
	if _, exclusive := contention(cycles, 2); exclusive {
		t.Error("overlapping holders were not detected")
	}
}

// setting holds the samples of several rows under the same conditions.
type setting struct {
	rows    []row
	samples map[string][]sample // by row, one per round
}

// timeBudget is the time after which no further round starts, so that a run
// finishes on a busy machine too.
const timeBudget = 30 * time.Second

// interleave measures every row once per round, in rotating order, so that other
// load on the machine affects all rows alike.
func interleave(rows []row, rounds int, measure func(r row, round int) sample) *setting {
	t, began := &setting{rows: rows, samples: map[string][]sample{}}, time.Now()
	for round := 0; round < rounds && time.Since(began) < timeBudget; round++ {
		for i := range rows {
			r := rows[(i+round)%len(rows)]
			t.samples[r.name] = append(t.samples[r.name], measure(r, round))
		}
	}
	return t
}

// countRoundTrips adds the round trip to each sample, and the mean handover as a multiple of it.
func (t *setting) countRoundTrips(roundTrip float64) {
	for _, samples := range t.samples {
		for _, m := range samples {
			m["round trip"] = roundTrip
			if handover, ok := m["handover"]; ok {
				m["handover trips"] = handover / roundTrip
			}
		}
	}
}

// figure returns the median of a figure. The name "± FIGURE" selects its spread
// instead, and "× ROW FIGURE" its ratio to another row.
func (t *setting) figure(row, name string) float64 {
	if of, ok := strings.CutPrefix(name, "± "); ok {
		return t.spread(row, of)
	}
	for _, to := range t.rows {
		if of, ok := strings.CutPrefix(name, "× "+to.name+" "); ok {
			return t.ratio(row, to.name, of)
		}
	}
	return t.median(row, name)
}

// median returns the median of a row's figure, or NaN if it was not measured.
func (t *setting) median(row, figure string) float64 {
	return quantile(t.series(row, figure), 0.5)
}

// spread returns half the interquartile range, divided by the median.
func (t *setting) spread(row, figure string) float64 {
	all := t.series(row, figure)
	return (quantile(all, 0.75) - quantile(all, 0.25)) / 2 / quantile(all, 0.5)
}

// ratio returns the median of the per-round ratios between two rows.
func (t *setting) ratio(row, to, figure string) float64 {
	return quantile(t.ratios(row, to, figure), 0.5)
}

// ratios returns the ratio between two rows in each round.
func (t *setting) ratios(row, to, figure string) []float64 {
	a, b := t.series(row, figure), t.series(to, figure)
	var all []float64
	for i := range min(len(a), len(b)) {
		all = append(all, a[i]/b[i])
	}
	return all
}

func (t *setting) series(row, figure string) []float64 {
	var all []float64
	for _, s := range t.samples[row] {
		if v, ok := s[figure]; ok {
			all = append(all, v)
		}
	}
	return all
}

// quantile interpolates linearly between values. It returns NaN if there are none.
func quantile(all []float64, q float64) float64 {
	if len(all) == 0 {
		return math.NaN()
	}
	all = slices.Sorted(slices.Values(all))
	at := q * float64(len(all)-1)
	low := int(at)
	high := min(low+1, len(all)-1)
	return all[low] + (at-float64(low))*(all[high]-all[low])
}
