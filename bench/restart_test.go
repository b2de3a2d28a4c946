//go:build linux

package bench

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// restart measures how long locking pauses when the only Redis server, or one of three, is killed and started again.
// It lasts for a whole quarantine, so all clients run concurrently, at a rate that leaves the machine idle.
func restart(b *testing.B, r *report) {
	const (
		restartAt = time.Second
		afterward = 5 * time.Second // covers the server's return to the quorum
	)
	maxTTL := core.DefaultMaxTTL
	if *quick {
		maxTTL = ttl
	}
	rows := slices.Clone(headlineRows)
	rows[0].open = func(s *servers) locks { return locker{s.locker(quorum.MaxTTL(maxTTL))} }
	settings := []*setting{{rows: slices.Concat(rows, []row{redislockRow})}, {rows: rows}}
	sets := []*servers{start(b, 1, 0), start(b, 3, 0)}

	var loops []func()
	for i, t := range settings {
		t.samples = map[string][]sample{}
		for _, library := range t.rows {
			client, m := library.open(sets[i]), sample{}
			sets[i].warm(library, client)
			t.samples[library.name] = []sample{m}
			length := restartAt + maxTTL + afterward
			l := load{locks: []locks{client}, workers: 1, key: keys(library, 1, true), hold: 10 * time.Millisecond, length: length, skip: length}
			loops = append(loops, func() {
				cycles := l.run()
				if err := cycles[len(cycles)-1].err; err != nil {
					b.Errorf("%s did not recover from the restart: %v", library.name, err)
				}
				m["pause"] = micros(longestPause(cycles))
			})
		}
	}
	var running sync.WaitGroup
	defer running.Wait() // a failed restart ends this goroutine
	for _, loop := range loops {
		running.Go(loop)
	}
	<-time.After(restartAt)
	for _, s := range sets {
		s.nodes[0].Restart()
	}
	running.Wait()

	out := newTable([]column{{"Longest pause (s)", "pause", seconds}}, "Servers", "Library")
	out.addSetting("1", settings[0])
	out.addSetting("3", settings[1])
	r.show("restart", out)
	r.headline.restartOfOne, r.headline.restartOfThree = settings[0], settings[1]
}

// longestPause returns the longest time between two successful cycles.
func longestPause(cycles []cycle) (longest time.Duration) {
	var previous time.Duration
	for _, c := range cycles {
		if c.err == nil {
			longest, previous = max(longest, c.held-previous), c.held
		}
	}
	return longest
}
