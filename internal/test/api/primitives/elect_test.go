package primitives_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// untilCanceled is a term that lasts until the leadership ends.
func untilCanceled(ctx context.Context, _ *quorum.Lease) error {
	<-ctx.Done()
	return nil
}

// notes collects what different goroutines report under different names.
type notes struct {
	mu   sync.Mutex
	last map[string]string
}

func (n *notes) of(name string) func(string) {
	return func(text string) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.last == nil {
			n.last = map[string]string{}
		}
		n.last[name] = text
	}
}

// disagree returns the names whose latest report does not satisfy want.
func (n *notes) disagree(want func(text string) bool) (all []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, text := range n.last {
		if !want(text) {
			all = append(all, name+" has "+text)
		}
	}
	return all
}

// All candidates and watchers learn of a new leader within two seconds. Watchers identify it by
// the value that it announced.
func TestCandidatesAndWatchersLearnNewLeader(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var known notes
		var all sync.WaitGroup
		resign := map[string]context.CancelFunc{}
		for i := range 6 {
			address := fmt.Sprintf("10.0.0.%d:8080 (blue)", i)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			resign[address] = cancel
			locks, tell := b.Locker(quorum.Label(address)), known.of(fmt.Sprint("candidate ", i))
			tell("nothing")
			all.Go(func() { _ = locks.Elect(ctx, "leader", untilCanceled, quorum.OnNewLeader(tell)) })
		}
		outside := b.Locker()
		watching, stop := context.WithCancel(t.Context())
		all.Go(func() {
			if err := outside.WatchLeader(watching, "leader", known.of("watcher")); !errors.Is(err, context.Canceled) {
				t.Errorf("the watch ended with %v", err)
			}
		})
		for len(resign) > 0 {
			synctest.Sleep(2 * time.Second)
			leader, err := outside.Leader(t.Context(), "leader")
			if err != nil || resign[leader] == nil {
				t.Fatalf("the leader is %q, %v", leader, err)
			}
			if wrong := known.disagree(func(text string) bool { return len(text) >= len(leader) && text[:len(leader)] == leader }); len(wrong) > 0 {
				t.Errorf("the leader is %s, but %q", leader, wrong)
			}
			known.of("watcher")("nothing new")
			resign[leader]()
			delete(resign, leader)
			synctest.Wait()
			known.mu.Lock() // a candidate that has resigned gets no more notifications
			delete(known.last, "candidate "+leader[len("10.0.0."):len("10.0.0.")+1])
			known.mu.Unlock()
		}
		time.Sleep(2 * time.Second)
		if _, err := outside.Leader(t.Context(), "leader"); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("without a leader: %v, want ErrNotHeld", err)
		}
		if wrong := known.disagree(func(text string) bool { return text == "" }); len(wrong) > 0 {
			t.Errorf("there is no leader, but %q", wrong)
		}
		stop()
		all.Wait()
	})
}

// A preferred candidate that returns takes over from the current leader, even if others are queued
// ahead of it, and remains the leader.
func TestPreferredCandidateRegainsLeadership(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		var all sync.WaitGroup
		var mu sync.Mutex
		var terms []string
		stand := func(ctx context.Context, name string, preferred bool) {
			locks := b.Locker(quorum.Label(name))
			all.Go(func() {
				_ = locks.Elect(ctx, "leader", func(ctx context.Context, _ *quorum.Lease) error {
					mu.Lock()
					terms = append(terms, name)
					mu.Unlock()
					<-ctx.Done()
					return nil
				}, quorum.Preferred(preferred))
			})
			time.Sleep(3 * time.Second)
		}
		ctx, cancel := context.WithCancel(t.Context())
		first, fail := context.WithCancel(ctx)
		stand(first, "a", true)
		stand(ctx, "b", false)
		stand(ctx, "c", false)
		stand(ctx, "d", false)
		fail()
		time.Sleep(time.Minute)
		stand(ctx, "a", true)
		time.Sleep(time.Minute)
		cancel()
		all.Wait()
		if got := fmt.Sprint(terms); got != "[a b a]" {
			t.Errorf("the leaders were %s, want a, b and a again", got)
		}
		synctest.Wait()
	})
}

// Stores are not required to report a lock's holder. Without that capability, candidates learn of
// the leader when they are rejected, and a watch returns an error.
func TestElectWithStoresThatCannotBeInspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 1, quorum.Consensus())
		b.Set = testbed.MustCombine(t, quorum.Consensus(), testbed.PlainStore{Store: b.Memory[0]})
		lease := testbed.Must(t, b.Locker(quorum.Label("the leader")), "leader")
		defer lease.Release(t.Context())
		locks := b.Locker()
		var known notes
		known.of("candidate")("nothing")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = locks.Elect(ctx, "leader", untilCanceled, quorum.OnNewLeader(known.of("candidate")))
		if wrong := known.disagree(func(text string) bool { return len(text) > 10 && text[:10] == "the leader" }); len(wrong) > 0 {
			t.Error(wrong)
		}
		if err := locks.WatchLeader(t.Context(), "leader", func(string) {}); !errors.Is(err, quorum.ErrUnsupported) {
			t.Errorf("WatchLeader = %v, want ErrUnsupported", err)
		}
	})
}

func TestCandidateCampaignsAgainAfterEachLostTerm(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		terms, lost := make(chan *quorum.Lease), time.Time{}
		ended := make(chan error)
		go func() {
			ended <- l.Elect(ctx, "leader", func(ctx context.Context, lease *quorum.Lease) error {
				terms <- lease
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		token := int64(0)
		for term := range 5 {
			lease := <-terms
			if term > 0 {
				testbed.Within(t, "the next term", time.Since(lost), 0, 2*time.Second)
			}
			if lease.Token() <= token {
				t.Errorf("term %d has token %d after %d", term, lease.Token(), token)
			}
			token = lease.Token()
			for _, sp := range b.Spoil {
				sp.Set(storetest.Always(storetest.Hang()))
			}
			<-lease.Context().Done()
			for _, sp := range b.Spoil {
				sp.Set()
			}
			lost = time.Now()
		}
		<-terms
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the candidate ended with %v", err)
		}
	})
}

func TestPreferredCandidatePreemptsTheLeaderAfterAnOutage(t *testing.T) {
	for name, defaults := range map[string][]quorum.Option{
		"Wait":         {quorum.Wait(2 * time.Second)},
		"FailOnOutage": {quorum.FailOnOutage()},
		"lost lease":   {quorum.TTL(time.Second)},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				var all sync.WaitGroup
				defer all.Wait()
				defer cancel()
				outage := storetest.On(func(c storetest.Call) bool { return c.Request.Key == "k#preferred" }, storetest.Fail(testbed.ErrDown))
				all.Go(func() {
					_ = b.Locker().Elect(ctx, "k", untilCanceled, quorum.Preferred(false))
				})
				b.Settle()
				begin := func() {
					for _, sp := range b.Spoil {
						sp.Set(outage)
					}
				}
				if name == "lost lease" {
					time.AfterFunc(100*time.Millisecond, begin) // after the acquisition, but before the leader notices it
				} else {
					begin()
				}
				start := time.Now()
				time.AfterFunc(10*time.Second, func() { testbed.Healed(b) })
				err := b.Locker(defaults...).Elect(ctx, "k", func(context.Context, *quorum.Lease) error { return nil }, quorum.Preferred(true), quorum.WaitForever())
				if err != nil {
					t.Errorf("Elect: %v", err)
				}
				testbed.Within(t, "the takeover", time.Since(start), 10*time.Second, 14*time.Second)
			})
		})
	}
}

// A missed heartbeat must not end a term before the function has started.
func TestElectExpectsHeartbeatsOnlyWhileTheFunctionRuns(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.Spoil[0].Set(storetest.Always(storetest.Hang()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := b.Locker().Elect(ctx, "k", func(ctx context.Context, _ *quorum.Lease) error { return ctx.Err() },
			quorum.Preferred(false), quorum.Heartbeat(800*time.Millisecond))
		if err != nil {
			t.Errorf("Elect = %v after %d terms", err, len(b.EventsOf(quorum.EventAcquired)))
		}
	})
}

func TestWatchLeaderReportsNothingAfterClose(t *testing.T) {
	for range 20 { // the next poll is due when the watch notices Close, and either could win
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker()
			err := l.WatchLeader(t.Context(), "k", func(leader string) {
				if leader != "" {
					t.Fatalf("%s was reported after Close", leader)
				}
				testbed.Must(t, b.Locker(), "k")
				if err := l.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
			})
			if !errors.Is(err, quorum.ErrClosed) {
				t.Fatalf("got %v, want ErrClosed", err)
			}
		})
	}
}

func TestElectWithSharedDoesNotElectTwoLeaders(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		err := b.Locker().Elect(t.Context(), "k", func(context.Context, *quorum.Lease) error {
			return b.Locker().Elect(t.Context(), "k", func(context.Context, *quorum.Lease) error {
				return errors.New("two leaders run at the same time")
			}, quorum.Shared(), quorum.Wait(time.Second))
		}, quorum.Shared())
		if !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Elect = %v, want ErrHeld", err)
		}
	})
}
