package core_test

import (
	"flag"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/soak"
)

var deep = flag.Int("deep", 0, "run each exhaustive search with its larger budget, for up to this many million states")

var (
	twoWriters  = []core.Mode{core.Exclusive, core.Exclusive}
	lagging     = [nodes]int64{0, 0, 1} // the third store has a higher counter than the others
	twoAttempts = [maxClients]uint32{2, 2}
)

// A soak run fails if it reaches soakStateLimit, so a passing soak has searched every scope
// completely. A short run stops at shortStateLimit and completes only the small scopes.
const (
	soakStateLimit  = 3_000_000
	shortStateLimit = 30_000
)

// Every search has two clients and three stores. Unless it is truncated, it visits every state
// within its scope. deep is its larger budget.
var scopes = []struct {
	scope
	deep budget
}{
	{scope{name: "in order, unresponsive stores", modes: twoWriters, earlyExpiry: true, left: budget{Unknown: 9}},
		budget{Unknown: 9, Late: 1, Duplicate: 1}},
	{scope{name: "in order, last counter ahead, unresponsive stores", modes: twoWriters, counters: lagging, earlyExpiry: true, left: budget{Unknown: 9}},
		budget{Unknown: 9, Late: 1, Duplicate: 1}},
	{scope{name: "in order, duplicated and delayed requests", modes: twoWriters, earlyExpiry: true, left: budget{Unknown: 1, Late: 1, Duplicate: 1}},
		budget{Unknown: 2, Late: 1, Duplicate: 1, Extend: 1}},
	{scope{name: "in order, extension and repair", modes: twoWriters, earlyExpiry: true, left: budget{Extend: 1}},
		budget{Unknown: 9, Extend: 1}},
	{scope{name: "first then rest", order: core.FirstThenRest, modes: twoWriters, earlyExpiry: true, left: budget{Unknown: 1}},
		budget{Unknown: 9, Duplicate: 1}},
	{scope{name: "all at once", order: core.AllAtOnce, modes: twoWriters, earlyExpiry: true}, budget{Unknown: 9}},
	{scope{name: "all at once, last counter ahead", order: core.AllAtOnce, modes: twoWriters, counters: lagging, earlyExpiry: true},
		budget{Unknown: 1, Late: 1}},
	{scope{name: "quorum at once", order: core.QuorumAtOnce, modes: twoWriters, earlyExpiry: true, left: budget{Unknown: 1}}, budget{Unknown: 9, Duplicate: 1}},
	{scope{name: "quorum at once, last counter ahead", order: core.QuorumAtOnce, modes: twoWriters, counters: lagging, earlyExpiry: true},
		budget{Unknown: 1, Late: 1}},
	{scope{name: "quorum at once, duplicated requests", order: core.QuorumAtOnce, modes: twoWriters, earlyExpiry: true, left: budget{Duplicate: 1}}, budget{Unknown: 1, Duplicate: 1}},
	{scope{name: "quorum at once, mutual exclusion", order: core.QuorumAtOnce, modes: twoWriters, exclusion: true, release: true, left: budget{Unknown: 1}},
		budget{Unknown: 2, Late: 1, Expire: 1}},
	{scope{name: "quorum at once, two attempts", order: core.QuorumAtOnce, modes: twoWriters, attempts: twoAttempts, exclusion: true, release: true, left: budget{Unknown: 1}},
		budget{Unknown: 2, Late: 1, Duplicate: 1}},
	{scope{name: "quorum at once, cleanup", order: core.QuorumAtOnce, modes: twoWriters, cleanup: true, release: true, left: budget{Unknown: 1}},
		budget{Unknown: 2, Late: 1, Cancel: 1}},
	{scope{name: "calls exceed their timeout", modes: twoWriters, counters: lagging, earlyExpiry: true, left: budget{Slow: 2}},
		budget{Slow: 2, Duplicate: 1}},
	{scope{name: "counters dropped, high-water marks differ", modes: twoWriters, earlyExpiry: true, left: budget{Unknown: 1, Drop: 2}},
		budget{Unknown: 2, Late: 1, Drop: 3}},
	{scope{name: "repair after the counter was dropped", modes: twoWriters, earlyExpiry: true, left: budget{Extend: 1, Drop: 1}},
		budget{Extend: 1, Duplicate: 1, Drop: 2}},
	{scope{name: "a writer and a reader", modes: []core.Mode{core.Exclusive, core.Shared}, earlyExpiry: true, left: budget{Unknown: 1, Duplicate: 1}},
		budget{Unknown: 2, Duplicate: 1, Extend: 1}},
	{scope{name: "two attempts", modes: twoWriters, attempts: twoAttempts, earlyExpiry: true, release: true, left: budget{Unknown: 1}},
		budget{Unknown: 3, Late: 1, Duplicate: 1}},
	{scope{name: "two attempts, duplicated requests", modes: twoWriters, attempts: twoAttempts, earlyExpiry: true, release: true, left: budget{Duplicate: 1}},
		budget{Unknown: 1, Duplicate: 1}},
	{scope{name: "mutual exclusion", modes: twoWriters, exclusion: true, release: true, left: budget{Unknown: 1, Expire: 1, Extend: 1}},
		budget{Unknown: 2, Late: 1, Expire: 2, Extend: 1}},
	{scope{name: "mutual exclusion, two attempts", modes: twoWriters, attempts: twoAttempts, exclusion: true, release: true, left: budget{Unknown: 2, Late: 1}},
		budget{Unknown: 3, Late: 1, Slow: 1, Expire: 1}},
	{scope{name: "cleanup", modes: twoWriters, cleanup: true, release: true, left: budget{Unknown: 1, Cancel: 1, Late: 1}},
		budget{Unknown: 2, Late: 1, Duplicate: 1, Cancel: 1, Release: 1}},
	{scope{name: "cleanup, two attempts", modes: twoWriters, attempts: twoAttempts, faulty: 1, cleanup: true, release: true, left: budget{Unknown: 1, Undelivered: 1}},
		budget{Unknown: 2, Late: 1, Undelivered: 1, Cancel: 1, Release: 1}},
}

// TestExhaustive tries every order of events of each scope. For a deeper search, run:
//
//	go test ./internal/protocol/core -run TestExhaustive -v -timeout 2h -deep 20
func TestExhaustive(t *testing.T) {
	for _, s := range scopes {
		t.Run(s.name, func(t *testing.T) {
			limit := soak.Pick(soak.Brief(shortStateLimit), soakStateLimit)
			if *deep > 0 {
				limit, s.left = *deep*1_000_000, s.deep
			}
			start := time.Now()
			states, truncated, violation := s.search(limit)
			if violation != nil {
				t.Fatal(s.trace(violation))
			}
			if truncated && *deep == 0 && limit == soakStateLimit {
				t.Errorf("the scope has more than %d states, but internal/sim/testdata/README.md claims that the search is complete", limit)
			}
			t.Logf("%d states in %v, complete %v", states, time.Since(start).Round(time.Second), !truncated)
		})
	}
}

// modeScopes cover mode changes on three stores. They are separate scopes because a promotion is a
// second attempt, which multiplies the number of states.
var modeScopes = []struct {
	scope
	deep budget
}{
	{scope{name: "promotion with a concurrent reader", modes: readers, earlyExpiry: true, left: budget{Promote: 1}},
		budget{Promote: 2, Unknown: 1}},
	{scope{name: "both readers are promoted", modes: readers, exclusion: true, left: budget{Promote: 2}},
		budget{Promote: 2, Unknown: 1}},
	{scope{name: "promotion with a concurrent writer, unresponsive stores", modes: readerWriter, earlyExpiry: true, left: budget{Promote: 1, Unknown: 1}},
		budget{Promote: 1, Unknown: 2, Duplicate: 1}},
	{scope{name: "promotion, duplicated requests", modes: readerWriter, exclusion: true, left: budget{Promote: 1, Duplicate: 1}},
		budget{Promote: 1, Duplicate: 1, Late: 1, Unknown: 1}},
	{scope{name: "promotion, mutual exclusion", modes: readerWriter, exclusion: true, release: true, left: budget{Promote: 1, Expire: 1}},
		budget{Promote: 1, Expire: 1, Unknown: 1, Extend: 1}},
	{scope{name: "demotion with a concurrent reader", modes: []core.Mode{core.Exclusive, core.Shared}, exclusion: true, left: budget{Demote: 1, Unknown: 1}},
		budget{Demote: 1, Promote: 1, Unknown: 1, Duplicate: 1}},
	{scope{name: "demotion with a concurrent writer, duplicated requests", modes: twoWriters, earlyExpiry: true, left: budget{Demote: 1, Duplicate: 1}},
		budget{Demote: 1, Duplicate: 1, Unknown: 1}},
	{scope{name: "promotion, cleanup", modes: readers, cleanup: true, release: true, left: budget{Promote: 1, Release: 1}},
		budget{Promote: 1, Release: 1, Unknown: 1}},
}

var (
	readers      = []core.Mode{core.Shared, core.Shared}
	readerWriter = []core.Mode{core.Shared, core.Exclusive}
)

// TestExhaustiveModes is TestExhaustive for changes of mode.
func TestExhaustiveModes(t *testing.T) {
	for _, s := range modeScopes {
		t.Run(s.name, func(t *testing.T) {
			limit := soak.Pick(soak.Brief(shortStateLimit), 233_333) // some scopes are too large to search completely
			if *deep > 0 {
				limit, s.left = *deep*1_000_000, s.deep
			}
			start := time.Now()
			states, truncated, violation := s.search(limit)
			if violation != nil {
				t.Fatal(s.trace(violation))
			}
			t.Logf("%d states in %v, complete %v", states, time.Since(start).Round(time.Second), !truncated)
		})
	}
}

// Client A holds the lock, and its vote at the first store has expired. It regains the vote even
// if other clients have made attempts there, but never if a later owner held the lock.

var (
	threeWriters  = []core.Mode{core.Exclusive, core.Exclusive, core.Exclusive}
	secondRetries = [maxClients]uint32{1, 2}
	writerReader  = []core.Mode{core.Exclusive, core.Shared}
)

var repairScopes = []scope{
	{name: "an old request arrives again", modes: twoWriters, renews: true, earlyExpiry: true, replay: true, left: budget{Extend: 2, Duplicate: 1}},
	{name: "delayed and duplicated requests", modes: twoWriters, renews: true, earlyExpiry: true, left: budget{Extend: 2, Unknown: 1, Late: 1, Duplicate: 1}},
	{name: "two attempts", modes: twoWriters, attempts: secondRetries, renews: true, earlyExpiry: true, left: budget{Extend: 2}},
	{name: "two attempts, duplicated requests", modes: twoWriters, attempts: secondRetries, renews: true, earlyExpiry: true, left: budget{Extend: 2, Duplicate: 1}},
	{name: "two attempts, delayed requests", modes: twoWriters, attempts: secondRetries, renews: true, earlyExpiry: true, left: budget{Extend: 2, Unknown: 1, Late: 1}},
	{name: "mutual exclusion, delayed requests", modes: twoWriters, attempts: secondRetries, exclusion: true, left: budget{Extend: 1, Unknown: 1, Late: 1, Expire: 1}},
	{name: "mutual exclusion, duplicated requests", modes: twoWriters, attempts: secondRetries, exclusion: true, left: budget{Extend: 1, Duplicate: 1, Expire: 1}},
	{name: "two contenders", modes: threeWriters, renews: true, earlyExpiry: true, faulty: 1, left: budget{Extend: 2}},
	{name: "counter dropped", modes: twoWriters, attempts: secondRetries, counterDropped: true, renews: true, earlyExpiry: true, left: budget{Extend: 2}},
	{name: "counter dropped, a reader contends", modes: writerReader, attempts: secondRetries, counterDropped: true, renews: true, earlyExpiry: true, left: budget{Extend: 2}},
	{name: "a reader contends", modes: writerReader, attempts: secondRetries, renews: true, earlyExpiry: true, left: budget{Extend: 2, Unknown: 1}},
	{name: "promoted", modes: readerWriter, earlyExpiry: true, left: budget{Extend: 1, Promote: 1}},
	{name: "promoted, mutual exclusion", modes: readerWriter, exclusion: true, left: budget{Extend: 1, Promote: 1, Expire: 1}},
	{name: "demoted", modes: writerReader, earlyExpiry: true, left: budget{Extend: 1, Demote: 1}},
	{name: "demoted, mutual exclusion", modes: writerReader, exclusion: true, left: budget{Extend: 1, Demote: 1, Expire: 1}},
	{name: "the holder is a reader", modes: readerWriter, attempts: secondRetries, earlyExpiry: true, left: budget{Extend: 2}},
}

func TestRepairScopes(t *testing.T) {
	for _, s := range repairScopes {
		t.Run(s.name, func(t *testing.T) {
			limit := soak.Pick(soak.Brief(shortStateLimit), soakStateLimit)
			if *deep > 0 {
				limit = *deep * 1_000_000
			}
			above := 0
			s.voteMissing, s.release, s.aboveToken = true, !s.earlyExpiry, &above
			start := time.Now()
			states, truncated, violation := s.search(limit)
			if violation != nil {
				t.Fatal(s.trace(violation))
			}
			t.Logf("%d states in %v, complete %v; %d repairs above the token", states, time.Since(start).Round(time.Second), !truncated, above)
		})
	}
}

// Client A holds the lock with the votes of the first two stores. With QuorumAtOnce, it has not asked the third.
var youngScopes = []scope{
	{name: "mutual exclusion", modes: twoWriters, counters: lagging, exclusion: true, faulty: 1, left: budget{Extend: 2, Backfill: 1, Unknown: 1, Expire: 1}},
	{name: "mutual exclusion, delayed repair", modes: twoWriters, counters: lagging, exclusion: true, faulty: 1,
		left: budget{Extend: 1, Backfill: 1, Unknown: 2, Late: 1, Expire: 1}},
	{name: "mutual exclusion, a reader contends", modes: writerReader, exclusion: true, left: budget{Extend: 1, Backfill: 1, Unknown: 2, Expire: 1}},
	{name: "mutual exclusion, promoted", modes: readerWriter, counters: farAhead, exclusion: true, faulty: 1, left: budget{Promote: 1, Backfill: 1, Unknown: 1}},
	{name: "mutual exclusion, demoted", modes: writerReader, counters: farAhead, exclusion: true, faulty: 1, left: budget{Demote: 1, Backfill: 1, Unknown: 1}},
	{name: "votes expire early", modes: twoWriters, renews: true, earlyExpiry: true, left: budget{Extend: 2, Backfill: 1, Unknown: 1}},
	{name: "votes expire early, duplicated requests", modes: twoWriters, renews: true, earlyExpiry: true, faulty: 1, left: budget{Extend: 2, Backfill: 1, Duplicate: 1}},
	{name: "force", modes: twoWriters, forces: true, renews: true, left: budget{Extend: 2, Backfill: 1, Unknown: 1, Release: 1}},
	{name: "force, only the holder's calls fail", modes: twoWriters, forces: true, renews: true, faulty: 1, left: budget{Extend: 2, Unknown: 1, Release: 1}},
	{name: "force, duplicated requests", modes: twoWriters, forces: true, renews: true, faulty: 2, left: budget{Extend: 2, Backfill: 1, Duplicate: 1, Release: 1}},
	{name: "force, a reader is promoted", modes: readerWriter, forces: true, renews: true, left: budget{Extend: 1, Promote: 1, Backfill: 1, Unknown: 1, Release: 1}},
	youngPromotion,
	{name: "votes expire early, a promotion and a renewal", modes: readerWriter, renews: true, earlyExpiry: true, left: budget{Promote: 1, Extend: 1}},
	{name: "votes expire early, no failure", modes: twoWriters, renews: true, earlyExpiry: true, left: budget{Extend: 2, Backfill: 1}},
}

var youngPromotion = scope{name: "votes expire early, a reader is promoted", modes: readerWriter, young: true, order: core.QuorumAtOnce,
	renews: true, earlyExpiry: true, left: budget{Promote: 1, Backfill: 1}}

var farAhead = [nodes]int64{0, 0, 5}

func TestYoungScopes(t *testing.T) {
	for _, s := range youngScopes {
		t.Run(s.name, func(t *testing.T) {
			limit := soak.Pick(soak.Brief(shortStateLimit), soakStateLimit)
			if *deep > 0 {
				limit = *deep * 1_000_000
			}
			above := 0
			s.young, s.order, s.release, s.aboveToken = true, core.QuorumAtOnce, !s.earlyExpiry, &above
			states, truncated, violation := s.search(limit)
			if violation != nil {
				t.Fatal(s.trace(violation))
			}
			t.Logf("%d states, complete %v; %d repairs above the token", states, !truncated, above)
		})
	}
}
