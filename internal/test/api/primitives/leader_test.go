package primitives_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// reports records the first word of each label that a callback receives.
type reports struct {
	mu     sync.Mutex
	labels []string
}

func (r *reports) add(label string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name, _, _ := strings.Cut(label, " ")
	r.labels = append(r.labels, name)
}

func (r *reports) want(t *testing.T, who string, labels ...string) {
	t.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.labels, labels) {
		t.Errorf("%s reported %q, want %q", who, r.labels, labels)
	}
}

// watch runs WatchLeader on "k" until the test ends.
func watch(t *testing.T, l *quorum.Locker) *reports {
	var r reports
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		if err := l.WatchLeader(t.Context(), "k", r.add); !errors.Is(err, context.Canceled) {
			t.Errorf("WatchLeader = %v", err)
		}
	})
	return &r
}

var outages = map[string]storetest.Fault{"silent": storetest.Hang(), "refusing": storetest.Fail(testbed.ErrDown)}

func TestCutOffLeaderStopsBeingReportedAsLeader(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := testbed.NewElection(t)
				var announced reports
				a := e.Stand(quorum.Label("a"), quorum.OnNewLeader(announced.add))
				time.Sleep(time.Second)
				watched, b := watch(t, a.Locks), e.Stand(quorum.Label("b"))
				time.Sleep(10 * time.Second)
				a.Inject(outage)
				for !e.Leads(b) {
					time.Sleep(time.Millisecond)
				}
				announced.want(t, "OnNewLeader", "a", "")
				watched.want(t, "WatchLeader", "a", "")
				time.Sleep(time.Minute)
				a.Inject(storetest.Latency(time.Millisecond))
				time.Sleep(5 * time.Second)
				announced.want(t, "OnNewLeader", "a", "", "b")
				watched.want(t, "WatchLeader", "a", "", "b")
			})
		})
	}
}

// The follower's reads time out after up to four seconds, so one of them spans the expiry.
func TestCutOffFollowerReportsNoLeaderWhenTheLeaseRunsOut(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := testbed.NewElection(t)
				const ttl = 13500 * time.Millisecond
				testbed.Must(t, e.Connect().Locks, "k", quorum.Label("a"), quorum.TTL(ttl), quorum.NoRenew())
				expiry := time.Now().Add(ttl)
				var announced reports
				follower := e.Stand(quorum.OnNewLeader(announced.add))
				watched := watch(t, follower.Locks)
				time.Sleep(2 * time.Second)
				follower.Inject(outage)
				time.Sleep(time.Until(expiry) - 50*time.Millisecond)
				announced.want(t, "before the expiry, OnNewLeader", "a")
				watched.want(t, "before the expiry, WatchLeader", "a")
				time.Sleep(time.Until(expiry))
				announced.want(t, "OnNewLeader", "a", "")
				watched.want(t, "WatchLeader", "a", "")
			})
		})
	}
}

func TestWatchDoesNotLoseALeaderThatRenews(t *testing.T) {
	for name, c := range map[string]struct{ ttl, callback time.Duration }{
		"lease shorter than the interval": {600 * time.Millisecond, 0},
		"callback longer than the lease":  {3 * time.Second, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := storetest.Servers(3)
				leader, _ := storetest.NewProcess(t, servers)
				testbed.Must(t, leader, "k", quorum.Label("a"), quorum.TTL(c.ttl))
				time.Sleep(2 * time.Second)
				l, network := storetest.NewProcess(t, servers)
				network[0].Set(storetest.Always(storetest.Hang()))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var watched reports
				_ = l.WatchLeader(ctx, "k", func(leader string) { watched.add(leader); time.Sleep(c.callback) })
				watched.want(t, "WatchLeader", "a")
			})
		})
	}
}

// fixedLeft is a store that reports the same time left for every vote.
type fixedLeft struct {
	*storetest.Spoiled
	left time.Duration
}

func (s fixedLeft) Unwrap() quorum.Store { return s.Spoiled }

func (s fixedLeft) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	inspector, _ := quorum.As[quorum.Inspector](s.Spoiled)
	state, err := inspector.Inspect(ctx, r)
	for i := range state.Holders {
		state.Holders[i].Left = s.left
	}
	return state, err
}

func TestWatchExpectsTheLeaseToEndWithItsQuorum(t *testing.T) {
	const s, maxTTL = time.Second, 40 * time.Second
	for name, c := range map[string]struct {
		left [3]time.Duration
		want time.Duration
	}{
		"different votes":  {[3]time.Duration{5 * s, 30 * s, 20 * s}, 20 * s},
		"no time reported": {[3]time.Duration{}, maxTTL},
		"a generous bound": {[3]time.Duration{time.Hour, time.Hour, time.Hour}, maxTTL},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				var members []quorum.Store
				for i, link := range b.Spoil {
					members = append(members, fixedLeft{link, c.left[i]})
				}
				l := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), members...), quorum.TTL(15*s), quorum.MaxTTL(maxTTL))
				testbed.Must(t, l, "k", quorum.Label("a"))
				time.Sleep(2 * s)
				watched := watch(t, l)
				time.Sleep(5*s + s/2)
				b.FaultAll(storetest.VerbInspect, storetest.Hang())
				time.Sleep(c.want - s)
				watched.want(t, "WatchLeader", "a")
				time.Sleep(s)
				watched.want(t, "WatchLeader", "a", "")
			})
		})
	}
}

func TestCutOffFollowerReportsNoLeaderOnStoresThatCannotBeInspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 1, quorum.Consensus())
		b.Set = testbed.MustCombine(t, quorum.Consensus(), testbed.PlainStore{Store: b.Spoil[0]})
		testbed.Must(t, b.Locker(quorum.Label("a")), "k", quorum.TTL(15*time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute+17*time.Second) // a TTL, and the attempt that then fails
		defer cancel()
		time.AfterFunc(time.Minute, func() { b.Spoil[0].Set(storetest.Always(storetest.Hang())) })
		var announced reports
		_ = b.Locker().Elect(ctx, "k", untilCanceled, quorum.OnNewLeader(announced.add))
		announced.want(t, "OnNewLeader", "a", "")
		b.Spoil[0].Set()
	})
}

func TestLeaderWaitsForASlowStoreThatDecides(t *testing.T) {
	for name, spoil := range map[string]func(b *testbed.Bed){
		"store without the vote": func(b *testbed.Bed) { b.Spoil[0].Set(storetest.Always(storetest.Fail(testbed.ErrDown))) },
		"store that lost it":     func(*testbed.Bed) {},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker()
				spoil(b)
				testbed.Must(t, l, "k", quorum.Label("a"), quorum.NoRenew())
				b.Settle()
				if b.Spoil[0].Set(); len(b.Holders(0, "k")) > 0 {
					b.Memory[0].Restart(false)
				}
				b.Spoil[2].Set(storetest.Always(storetest.Latency(500 * time.Millisecond)))
				if leader, err := l.Leader(t.Context(), "k"); leader != "a" || err != nil {
					t.Errorf("Leader = %q, %v", leader, err)
				}
			})
		})
	}
}

// The leader cannot reach store 0, and keeps renewing on the other two. The watcher reaches all three, but store 2 is farther away.
func TestWatchKeepsALeaderWhoseVoteExpiresInOneStore(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		leader, watcher := b.View(), b.View()
		lease := testbed.Must(t, b.LockerOn(leader), "k", quorum.Label("a"))
		time.Sleep(7 * time.Second)
		watcher.Inject(testbed.RoundTripOf(time.Millisecond), 0, 1)
		watcher.Inject(testbed.RoundTripOf(5*time.Millisecond), 2)
		seen := watch(t, b.LockerOn(watcher))
		leader.Disconnect(0)
		time.Sleep(time.Minute)
		if err := lease.Err(); err != nil {
			t.Fatal(err)
		}
		seen.want(t, "WatchLeader", "a")
	})
}

// The TTL is a second, and a read takes 300 ms.
func TestDistantWatchKeepsALeaderWithAShortTTL(t *testing.T) {
	for name, third := range map[string]storetest.Rule{
		"all stores respond": testbed.RoundTripOf(300 * time.Millisecond),
		"one is silent":      storetest.Always(storetest.Hang()),
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				leader, watcher := b.View(), b.View()
				lease := testbed.Must(t, b.LockerOn(leader), "k", quorum.Label("a"), quorum.TTL(time.Second))
				watcher.Inject(testbed.RoundTripOf(300*time.Millisecond), 0, 1)
				watcher.Inject(third, 2)
				time.Sleep(2 * time.Second) // the lease obtains its spare vote
				seen := watch(t, b.LockerOn(watcher))
				time.Sleep(10 * time.Second)
				if err := lease.Err(); err != nil {
					t.Fatal(err)
				}
				seen.want(t, "WatchLeader", "a")
				leader.Disconnect(0, 1, 2)
				time.Sleep(time.Second)
				seen.want(t, "after the expiry, WatchLeader", "a", "")
			})
		})
	}
}
