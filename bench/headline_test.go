//go:build linux

package bench

import (
	"math"
	"slices"
	"strings"
	"testing"
)

// headline holds the measurements that the README quotes. They come from the sections redis, restart and postgresql.
type headline struct {
	latency, threeServers, contention, handover, oneGoroutine, oneServer *setting
	restartOfThree, restartOfOne                                         *setting
	postgresOne, postgresMany                                            *setting
}

// headlineLine is a line of the README's table.
type headlineLine struct {
	workload string
	setting  *setting
	figure   string
	format   func(float64) string
}

func (h headline) lines() []headlineLine {
	return []headlineLine{
		{"3 Redis, 128 goroutines, new keys (locks/s)", h.threeServers, "rate", whole},
		{"3 Redis, 2 ms round trip: lock and release (ms)", h.latency, "cycle", millis},
		{"3 Redis, 64 clients on one key (locks/s)", h.contention, "rate", whole},
		{"3 Redis, 64 clients on one key: longest wait (ms)", h.contention, "longest", millis},
		{"3 Redis, holds of 1 ms: handover (round trips)", h.handover, "handover trips", twoDecimals},
		{"3 Redis: pause if one restarts (s)", h.restartOfThree, "pause", seconds},
		{"1 Redis, 1 goroutine (locks/s)", h.oneGoroutine, "rate", whole},
		{"1 Redis, 128 goroutines (locks/s)", h.oneServer, "rate", whole},
		{"1 Redis: pause if it restarts (s)", h.restartOfOne, "pause", seconds},
		{"PostgreSQL, 1 goroutine (locks/s)", h.postgresOne, "rate", whole},
		{"PostgreSQL, 128 goroutines (locks/s)", h.postgresMany, "rate", whole},
	}
}

// complete reports whether all measurements ran; -only and -bench may select only some.
func (h headline) complete() bool {
	return !slices.ContainsFunc(h.lines(), func(l headlineLine) bool { return l.setting == nil })
}

// String returns the README's table and the description of the machine.
func (h headline) String() string {
	libraries := append(names(headlineRows), redislockRow.name, advisoryLockName)
	out := &table{head: append([]string{"Servers and workload"}, libraries...), labels: 1}
	for _, l := range h.lines() {
		out.add(append([]string{l.workload}, l.cells(libraries)...)...)
	}
	return out.String() + "\nBold marks the best median, even within the noise.\n" + machine()
}

// cells returns the figure of each library, with the best ones in bold.
func (l headlineLine) cells(libraries []string) (cells []string) {
	var measured []float64
	for _, name := range libraries {
		v := l.setting.median(name, l.figure)
		if cells = append(cells, l.format(v)); !math.IsNaN(v) {
			measured = append(measured, v)
		}
	}
	best := quantile(measured, 0)
	if l.figure == "rate" {
		best = quantile(measured, 1)
	}
	for i, cell := range cells {
		if cell == l.format(best) && len(measured) > 0 {
			cells[i] = "**" + cell + "**"
		}
	}
	return cells
}

func TestHeadlineMarksTheBestFigureWhoeverHasIt(t *testing.T) {
	s := &setting{samples: map[string][]sample{
		"a": {{"rate": 10, "pause": 60e6}}, "b": {{"rate": 20, "pause": 0.11e6}}, "c": {{"rate": 5, "pause": 0.12e6}},
	}}
	for want, l := range map[string]headlineLine{
		"10 **20** 5 –":          {setting: s, figure: "rate", format: whole},
		"– – – –":                {setting: s, figure: "longest", format: millis},
		"60.0 **0.1** **0.1** –": {setting: s, figure: "pause", format: seconds},
	} {
		if got := strings.Join(l.cells([]string{"a", "b", "c", "unmeasured"}), " "); got != want {
			t.Errorf("the cells of %s are %q, want %q", l.figure, got, want)
		}
	}
}
