//go:build linux

package mixed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// The usual reason for a change is a dead machine, whose connections stay open but never respond.
// Run with -v to see the duration of each command and the longest pause in acquisitions.
func TestChangeWithAHungServerLosesNoLease(t *testing.T) {
	t.Parallel()
	// With one server hung, the leases must survive a stall of any other. The API test
	// TestHungStoreDoesNotDisturbAChange covers a TTL of 3 s in fake time.
	const ttl = 10 * time.Second
	command := buildCommand(t)
	rows := []struct {
		name, to, step string
	}{
		{"three to five stores", "a b c d e", "apply"},
		{"to a disjoint set", "d e f", "apply"},
		{"abandoned at joined", "d e f", "abandon"},
	}
	for _, row := range slices.Concat(soak.OneOf(1, rows[:2]...), rows[2:]) {
		t.Run(row.name, func(t *testing.T) {
			from, to := storeSet{"a b c", ttl}, storeSet{row.to, ttl}
			s, servers := newRedisSite(t, command, from, "a b c d e f")
			s.start()
			job := s.startJob(command, s.config, "job")
			work := startWorkload(s)
			var leases []*quorum.Lease
			for i := range 32 {
				leases = append(leases, acceptance.Acquire(t, s.clients[i%len(s.clients)], fmt.Sprint("held-", i)))
			}
			s.configure(to)
			if row.step == "abandon" {
				s.interruptAtJoined(to, "apply")
			}

			hung := servers["c"]
			hung.Stall()
			defer hung.Resume() // so that the clients close quickly after a failure
			work.awaitProgress()
			work.longestPause.Store(0)
			began := time.Now()
			s.step(row.step)
			took := time.Since(began)
			time.Sleep(ttl) // a lease that is not on the final set expires
			work.awaitProgress()
			t.Logf("quorum change %s took %v; the longest pause in acquisitions was %v",
				row.step, took.Round(100*time.Millisecond), time.Duration(work.longestPause.Load()).Round(time.Millisecond))

			hung.Resume()
			if row.step == "abandon" {
				s.awaitStage(to, quorum.ChangeOld)
			} else {
				s.retire(to)
			}
			for _, lease := range leases {
				if err := lease.Err(); err != nil {
					t.Error(err)
				}
			}
			job.checkRunning()
			s.checkHeld("leader", "job", leases[0].Key())
			job.finish()
			work.finish()
		})
	}
}

// newRedisSite returns a site that has not been started, with one Redis server for each name. Its
// clients have the default timeouts.
func newRedisSite(t *testing.T, command string, set storeSet, names string) (*site, map[string]*testserver.RedisNode) {
	s := &site{t: t, dsns: map[string]string{}, command: command, set: set, releaseLimit: 5 * time.Second}
	servers := map[string]*testserver.RedisNode{}
	for name := range strings.FieldsSeq(names) {
		servers[name] = testserver.Redis(t)
		s.dsns[name] = "redis://" + servers[name].Addr + "?name=" + name
	}
	return s, servers
}
