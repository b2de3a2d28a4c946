package api_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// election runs candidates in separate simulated processes, and measures the time without a leader.
type election struct {
	t       *testing.T
	servers []quorum.Store
	running sync.WaitGroup

	mu        sync.Mutex
	leader    *candidate
	terms     int
	idle      time.Duration
	idleSince time.Time
}

type candidate struct {
	locks   *quorum.Locker
	network []*storetest.Spoiled
	stop    context.CancelFunc
}

func newElection(t *testing.T) *election {
	e := &election{t: t, servers: storetest.Servers(3), idleSince: time.Now()}
	t.Cleanup(e.running.Wait)
	return e
}

func (e *election) connect() *candidate {
	c := &candidate{}
	c.locks, c.network = storetest.NewProcess(e.t, e.servers, quorum.Observe(func(quorum.Event) {}))
	c.inject(storetest.Latency(time.Millisecond))
	return c
}

func (e *election) stand(options ...quorum.Option) *candidate {
	c := e.connect()
	var ctx context.Context
	ctx, c.stop = context.WithCancel(e.t.Context())
	e.running.Go(func() {
		_ = c.locks.Elect(ctx, "k", func(ctx context.Context, _ *quorum.Lease) error {
			e.setLeader(c)
			<-ctx.Done()
			e.setLeader(nil)
			return nil
		}, options...)
	})
	return c
}

func (e *election) setLeader(c *candidate) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c != nil && e.leader != nil {
		e.t.Error("two leaders run at the same time")
	}
	if c != nil {
		e.terms++
		e.idle += time.Since(e.idleSince)
	}
	e.leader, e.idleSince = c, time.Now()
}

func (e *election) leads(c *candidate) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leader == c
}

func (e *election) measure() (idle time.Duration, terms int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leader == nil {
		return e.idle + time.Since(e.idleSince), e.terms
	}
	return e.idle, e.terms
}

func (c *candidate) inject(fault storetest.Fault) {
	for _, link := range c.network {
		link.Set(storetest.Always(fault))
	}
}

func (c *candidate) crash() {
	c.inject(storetest.Fail(errDown))
	c.stop()
}

func TestCrashLoopOfAPreferredCandidateLeavesALeader(t *testing.T) {
	for _, life := range []time.Duration{time.Second / 2, 3 * time.Second, 4100 * time.Millisecond, 8 * time.Second, 30 * time.Second} {
		t.Run(life.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newElection(t)
				e.stand(quorum.Preferred(false))
				e.stand(quorum.Preferred(false))
				for began := time.Now(); time.Since(began) < 3*time.Minute; {
					time.Sleep(5500 * time.Millisecond)
					c := e.stand(quorum.Preferred(true))
					time.Sleep(life)
					c.crash()
				}
				idle, terms := e.measure()
				t.Logf("no leader for %v in %d terms", idle, terms)
				if idle > 25*time.Second || (life < 4*time.Second && terms > 1) {
					t.Fail()
				}
				repaired := e.stand(quorum.Preferred(true))
				time.Sleep(80 * time.Second)
				if !e.leads(repaired) {
					t.Error("the candidate did not take over after it had stopped crashing")
				}
			})
		})
	}
}

// Each restart announces itself anew, and most of them crash before they can take over.
func TestCrashesDuringHandoversLeaveALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newElection(t)
		e.stand(quorum.Preferred(false))
		for _, life := range append(slices.Repeat([]time.Duration{4300 * time.Millisecond}, 15), 12*time.Second) {
			time.Sleep(5300 * time.Millisecond)
			c := e.stand(quorum.Preferred(true))
			time.Sleep(life)
			c.crash()
		}
		time.Sleep(18 * time.Second)
		if idle, terms := e.measure(); idle > 25*time.Second || terms > 3 {
			t.Errorf("no leader for %v in %d terms, want at most 25s in 3", idle, terms)
		}
	})
}

func TestPreferredCandidateWithoutResponsesDoesNotDeposeTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newElection(t)
		e.stand(quorum.Preferred(false))
		time.Sleep(time.Second)
		deaf := e.stand(quorum.Preferred(true))
		deaf.inject(storetest.DropReply(errDown))
		time.Sleep(90 * time.Second)
		if _, terms := e.measure(); terms != 1 {
			t.Errorf("got %d terms, want 1", terms)
		}
		deaf.inject(storetest.Latency(time.Millisecond))
		time.Sleep(15 * time.Second)
		if !e.leads(deaf) {
			t.Error("the candidate did not take over after it had recovered")
		}
	})
}

// A single crash of a preferred leader is not held against its next process.
func TestHealthyPreferredCandidateTakesOverWithinSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newElection(t)
		e.stand(quorum.Preferred(false))
		e.stand(quorum.Preferred(false))
		for range 2 {
			time.Sleep(20 * time.Second)
			c := e.stand(quorum.Preferred(true))
			time.Sleep(5500 * time.Millisecond)
			if !e.leads(c) {
				t.Fatal("the preferred candidate does not lead")
			}
			time.Sleep(3 * time.Minute)
			c.crash()
		}
	})
}

// The second preferred candidate keeps KEY#preferred while the first one leads.
func TestOnNewLeaderReportsEveryLeaderAfterYielding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newElection(t)
		var known notes
		e.stand(quorum.Preferred(false), quorum.Label("deposed"), quorum.OnNewLeader(known.of("deposed")))
		time.Sleep(time.Second)
		var preferred []*candidate
		for i := range 3 {
			preferred = append(preferred, e.stand(quorum.Preferred(true), quorum.Label(fmt.Sprint("preferred-", i))))
			time.Sleep(time.Second)
		}
		for i, c := range preferred {
			time.Sleep(20 * time.Second)
			if wrong := known.disagree(func(text string) bool { return strings.HasPrefix(text, fmt.Sprint("preferred-", i)) }); len(wrong) > 0 {
				t.Errorf("the leader is preferred-%d, but %q", i, wrong)
			}
			c.stop()
		}
	})
}

func TestLogOfAStandbyBacksOff(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, b *bed) {
		must(t, b.locker(), "k")
		var log logLines
		standby := b.locker(log.to(slog.LevelInfo))
		for _, c := range []struct {
			wait      time.Duration
			low, high int
		}{{30 * time.Minute, 9, 12}, {30 * time.Second, 2, 3}} { // the second wait starts afresh
			_ = standby.Elect(t.Context(), "k", untilCanceled, quorum.Wait(c.wait))
			if n := strings.Count(strings.Join(log.take(), "\n"), "waiting for a lock that is held"); n < c.low || n > c.high {
				t.Errorf("got %d lines in %v, want %d to %d", n, c.wait, c.low, c.high)
			}
		}
	})
}

// The third store misses a membership change, and then the other two restart.
func TestOutageDoesNotEndAnElection(t *testing.T) {
	inLossyBubble(t, 4, func(t *testing.T, b *bed) {
		lockerFor := func(first, second, third int) *quorum.Locker {
			return b.lockerOf(mustCombine(t, quorum.Consensus(), b.spoil[first], b.spoil[second], b.spoil[third]))
		}
		b.acquireAbove(lockerFor(0, 1, 2), "other", 0)
		b.inject(storetest.Always(refuseConnection), 2)
		report, err := quorum.Change(t.Context(), lockerFor(0, 1, 2), lockerFor(0, 3, 2), quorum.ChangeDone)
		if report == nil || report.Stage != quorum.ChangeDone {
			t.Fatalf("Change = %+v, %v", report, err)
		}
		time.Sleep(time.Minute)
		b.restart(true, 0, 3)
		b.inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 2, 3)

		if _, err := lockerFor(0, 3, 2).TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("TryAcquire = %v, want ErrNoQuorum", err)
		}
		lead := func(context.Context, *quorum.Lease) error { return nil }
		if err := lockerFor(0, 3, 2).Elect(t.Context(), "k", lead, quorum.Wait(10*time.Minute)); err != nil {
			t.Error(err)
		}
	})
}
