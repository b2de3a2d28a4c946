package api_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/storetest"
)

// layout describes a set in terms of the test bed's stores.
type layout struct {
	stores   []int
	maxTTL   time.Duration // 0 is 15 seconds, like the TTL
	strategy quorum.Strategy
	zones    bool // every three stores form a nested set
}

func (b *bed) lockerFor(l layout) *quorum.Locker {
	var members []quorum.Store
	for _, i := range l.stores {
		members = append(members, b.spoil[i])
	}
	if l.zones {
		var zones []quorum.Store
		for zone := range slices.Chunk(members, 3) {
			zones = append(zones, mustCombine(b.t, quorum.Consensus(), zone...))
		}
		members = zones
	}
	if l.strategy == nil {
		l.strategy = quorum.Consensus()
	}
	maxTTL := cmp.Or(l.maxTTL, 15*time.Second)
	return b.lockerOf(mustCombine(b.t, l.strategy, members...), quorum.MaxTTL(maxTTL), quorum.TTL(min(maxTTL, 15*time.Second)))
}

// rollout is a change whose clients are already running when they learn the new set.
type rollout struct {
	*bed
	old, new layout
}

func (r rollout) follow(l *quorum.Locker) *quorum.Locker {
	r.t.Helper()
	to := r.lockerFor(r.new)
	result, err := quorum.DuringChange(r.t.Context(), l, to)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = result.Close(context.Background()) })
	return l
}

func (r rollout) client() *quorum.Locker { return r.follow(r.lockerFor(r.old)) }

// advance runs steps of the change with a pause after each.
func (r rollout) advance(pause time.Duration, stages ...quorum.ChangeStage) {
	r.t.Helper()
	for _, stage := range stages {
		if report, err := quorum.Change(r.t.Context(), r.lockerFor(r.old), r.lockerFor(r.new), stage); err != nil || report.Stage != stage {
			r.t.Fatalf("Change to %v = %+v, %v", stage, report, err)
		}
		time.Sleep(pause)
	}
}

var (
	threeStores = layout{stores: []int{0, 1, 2}}
	otherStores = layout{stores: []int{3, 4, 5}}
	allSteps    = []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeOpened, quorum.ChangeDone}
)

func TestRunningClientsFollowAChange(t *testing.T) {
	changes := map[string][2]layout{
		"three to five":  {threeStores, {stores: []int{0, 1, 2, 3, 4}}},
		"five to three":  {{stores: []int{0, 1, 2, 3, 4}}, {stores: []int{2, 3, 4}}},
		"all replaced":   {threeStores, otherStores},
		"MaxTTL up":      {threeStores, {stores: threeStores.stores, maxTTL: 25 * time.Second}},
		"MaxTTL down":    {threeStores, {stores: threeStores.stores, maxTTL: 5 * time.Second}},
		"strategy":       {threeStores, {stores: threeStores.stores, strategy: quorum.Unanimous()}},
		"to nested sets": {threeStores, {stores: []int{0, 1, 2, 3, 4, 5, 6, 7, 8}, zones: true}},
		"from nested":    {{stores: []int{0, 1, 2, 3, 4, 5}, zones: true}, {stores: []int{6, 7, 8}}},
	}
	procedures := map[string]struct {
		pause time.Duration
		steps []quorum.ChangeStage
	}{
		"in steps":      {3 * time.Second, allSteps},
		"in one call":   {0, []quorum.ChangeStage{quorum.ChangeDone}},
		"after abandon": {3 * time.Second, append([]quorum.ChangeStage{quorum.ChangeJoined, quorum.ChangeOld}, allSteps...)},
	}
	for row, name := range slices.Sorted(maps.Keys(changes)) {
		for _, procedure := range soak.OneOf(row, slices.Sorted(maps.Keys(procedures))...) {
			sets, c := changes[name], procedures[procedure]
			t.Run(name+"/"+procedure, func(t *testing.T) {
				inBubble(t, 9, func(t *testing.T, b *bed) {
					r := rollout{b, sets[0], sets[1]}
					holder := b.lockerFor(r.old)
					writer, reader := must(t, holder, "written"), must(t, holder, "read", quorum.Shared())
					if err := writer.SetValue(t.Context(), "before"); err != nil {
						t.Fatal(err)
					}
					r.follow(holder)
					stop := contend(t, r.client(), "written", "read")
					waiter := waitInBackground(t, r.client(), "written")

					r.advance(c.pause, c.steps...)
					time.Sleep(3 * time.Second)
					stop()
					for _, i := range r.old.stores {
						if !slices.Contains(r.new.stores, i) {
							b.down(i)
						}
					}
					time.Sleep(30 * time.Second)
					if err := errors.Join(writer.Err(), reader.Err()); err != nil {
						t.Fatal(err)
					}
					if got, err := writer.Value(t.Context()); got != "before" || err != nil {
						t.Errorf("Value = %q, %v", got, err)
					}
					if _, err := b.lockerFor(r.new).TryAcquire(t.Context(), "read"); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("a client of the new set got %v, want ErrHeld", err)
					}
					if err := writer.Release(t.Context()); err != nil {
						t.Fatal(err)
					}
					if next := <-waiter; next.Token() <= writer.Token() {
						t.Errorf("the waiter got token %d after %d", next.Token(), writer.Token())
					}
				})
			})
		}
	}
}

// contend keeps trying to acquire held keys, which raises the counters of added stores, and runs a
// job for consecutive ticks. Every call must behave as it would without a change.
func contend(t *testing.T, l *quorum.Locker, held ...string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := 0; ctx.Err() == nil; tick++ {
			for _, key := range held {
				if _, err := l.TryAcquire(t.Context(), key); !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("TryAcquire(%q) = %v, want ErrHeld", key, err)
				}
			}
			var ran []int
			for _, n := range []int{tick, max(tick-1, 0)} {
				err := l.Once(t.Context(), "job", fmt.Sprint(n), func(context.Context, *quorum.Lease) error { ran = append(ran, n); return nil }, quorum.Wait(0))
				if err != nil {
					t.Errorf("Once(%d) = %v", n, err)
				}
			}
			if !slices.Equal(ran, []int{tick}) {
				t.Errorf("the ticks %v ran, want only %d", ran, tick)
			}
			time.Sleep(1700 * time.Millisecond)
		}
	})
	return func() { cancel(); running.Wait() }
}

// waitInBackground returns a channel that receives the lease, or nil after an error.
func waitInBackground(t *testing.T, l *quorum.Locker, key string) <-chan *quorum.Lease {
	result := make(chan *quorum.Lease, 1)
	go func() {
		lease, err := l.Acquire(t.Context(), key)
		if err != nil && t.Context().Err() == nil {
			t.Errorf("the waiter failed: %v", err)
		}
		result <- lease
	}()
	synctest.Wait()
	return result
}

func TestFollowersReturnAfterAbandon(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeJoined} {
		inBubble(t, 6, func(t *testing.T, b *bed) {
			r := rollout{b, threeStores, otherStores}
			l := r.client()
			before := must(t, l, "before")
			r.advance(3*time.Second, stage)
			during := must(t, l, "during")
			waiter := waitInBackground(t, r.client(), "during")
			b.down(3, 4, 5)
			r.advance(40*time.Second, quorum.ChangeOld)
			if err := errors.Join(before.Err(), during.Release(t.Context())); err != nil {
				t.Fatalf("abandoned at %v: %v", stage, err)
			}
			if next := <-waiter; next.Token() <= during.Token() {
				t.Errorf("token %d after %d", next.Token(), during.Token())
			}
			must(t, l, "after", quorum.Wait(0))
		})
	}
}

func TestFollowersKeepTheirLeasesIfAddedStoresFailWhileJoining(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		lease := must(t, l, "k")
		r.advance(3*time.Second, quorum.ChangeJoining)
		b.down(3, 4, 5)
		time.Sleep(40 * time.Second)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
		must(t, l, "other", quorum.Wait(0))
	})
}

func TestLeaseThatCannotMoveExpires(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		for _, sp := range b.spoil[3:] {
			sp.Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(errors.New("no route"))))
		}
		r.advance(40*time.Second, quorum.ChangeJoining)
		if got := markers(t, b.lockerFor(r.old)); lease.Err() != nil || !slices.Equal(got, []string{core.MarkerMoving}) {
			t.Fatalf("while the old set is served: lease %v, markers %q", lease.Err(), got)
		}
		r.advance(16*time.Second, quorum.ChangeJoined)
		var lost *quorum.LostError
		if !errors.As(context.Cause(lease.Context()), &lost) || lost.Reason != quorum.LostExpired || len(b.eventsOf(quorum.EventLost)) != 1 {
			t.Errorf("the lease ended with %v and %d events", lease.Err(), len(b.eventsOf(quorum.EventLost)))
		}
	})
}

// markers returns the texts of the markers of following clients.
func markers(t *testing.T, l *quorum.Locker) (texts []string) {
	list, err := l.List(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, status := range list.Names {
		for _, s := range status.Stores {
			if strings.HasPrefix(status.Key, core.MarkerPrefix) && len(s.State.Holders) > 0 {
				text, _, _ := strings.Cut(s.State.Holders[0].Label, " (")
				texts = append(texts, text)
				break
			}
		}
	}
	return texts
}

func TestFollowerQueriesStoresOnlyDuringAChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		idleCalls := func(stores []int) (n int) {
			for _, i := range stores {
				n -= len(b.spoil[i].Log(nil))
			}
			time.Sleep(time.Minute)
			for _, i := range stores {
				n += len(b.spoil[i].Log(nil))
			}
			return n
		}
		all := []int{0, 1, 2, 3, 4, 5}
		l := b.lockerFor(r.old)
		release := func() {
			if err := must(t, l, "k").Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			b.settle()
		}
		release()
		if n := idleCalls(all); n != 0 {
			t.Errorf("%d calls without a change", n)
		}
		r.follow(l)
		if n := idleCalls(otherStores.stores); n != 0 {
			t.Errorf("%d calls to the added stores before the change", n)
		}
		release()
		r.advance(3*time.Second, quorum.ChangeJoining)
		if got := markers(t, l); !slices.Equal(got, []string{core.MarkerMoved}) {
			t.Errorf("markers %q while joining", got)
		}
		r.advance(15*time.Second, quorum.ChangeDone)
		if n, got := idleCalls(all), markers(t, l); n != 0 || len(got) > 0 {
			t.Errorf("%d calls and markers %q after the change", n, got)
		}
	})
}

func TestClosingTheNewSetStopsFollowing(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		from, to := b.lockerFor(threeStores), b.lockerFor(otherStores)
		lease := must(t, from, "k", quorum.NoRenew())
		if _, err := quorum.DuringChange(t.Context(), from, to); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(lease.Release(t.Context()), to.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		before := len(b.spoil[0].Log(nil))
		time.Sleep(time.Minute)
		if n := len(b.spoil[0].Log(nil)) - before; n != 0 {
			t.Errorf("%d calls after the new set was closed", n)
		}
	})
}

func TestLeaderFollowsConsecutiveChanges(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		l := b.lockerFor(threeStores)
		ctx, cancel := context.WithCancel(t.Context())
		var terms []int64
		var campaign sync.WaitGroup
		campaign.Go(func() {
			_ = l.Elect(ctx, "leader", func(ctx context.Context, lease *quorum.Lease) error {
				terms = append(terms, lease.Token())
				<-ctx.Done()
				return nil
			})
		})
		b.settle()
		third := layout{stores: []int{6, 7, 8}, maxTTL: 10 * time.Second}
		for _, r := range []rollout{{b, threeStores, otherStores}, {b, otherStores, third}, {b, third, otherStores}} {
			r.follow(l)
			r.advance(3*time.Second, allSteps...)
		}
		time.Sleep(30 * time.Second)
		if _, err := b.lockerFor(otherStores).TryAcquire(t.Context(), "leader"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("TryAcquire = %v, want ErrHeld", err)
		}
		cancel()
		if campaign.Wait(); len(terms) != 1 {
			t.Errorf("the leader had the terms %v, want one", terms)
		}
	})
}

func TestWaitersKeepTheirOrderThroughAChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		clients := []*quorum.Locker{r.client()}
		for range 3 { // the clients that queue first read the stage last
			time.Sleep(200 * time.Millisecond)
			clients = append(clients, r.client())
		}
		var waiters []<-chan *quorum.Lease
		for _, l := range slices.Backward(clients) {
			waiters = append(waiters, waitInBackground(t, l, "k"))
			time.Sleep(50 * time.Millisecond)
		}
		r.advance(3*time.Second, allSteps...)
		for i, waiter := range waiters {
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			select {
			case lease = <-waiter:
			case <-time.After(time.Minute):
				t.Fatalf("waiter %d was overtaken", i)
			}
		}
	})
}

func TestModeChangesAndHandoversWorkAtEachStage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		for _, sp := range b.spoil {
			sp.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
		}
		r := rollout{b, threeStores, otherStores}
		clients := []*quorum.Locker{r.client(), r.client()}
		lease := must(t, clients[0], "k")
		for i, stage := range allSteps {
			data, err := lease.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			if stage == quorum.ChangeOpened { // this step outlasts the TTL of a marshaled lease
				lease, err = clients[i%2].Resume(t.Context(), data)
				r.advance(3*time.Second, stage)
			} else {
				r.advance(3*time.Second, stage)
				lease, err = clients[i%2].Resume(t.Context(), data)
			}
			if err == nil {
				err = lease.Demote(t.Context())
			}
			if err == nil {
				lease, err = lease.Promote(t.Context())
			}
			if b.settle(); err != nil {
				t.Fatalf("at %v: %v", stage, err)
			}
		}
		time.Sleep(30 * time.Second)
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestLowerMaxTTLCapsOnlyTheDefaultTTL(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}}
		l := r.client()
		must(t, l, "used")
		r.advance(3*time.Second, allSteps...)
		if left := must(t, l, "k").Remaining(); left > 5*time.Second {
			t.Errorf("a lease lasts for %v", left)
		}
		if _, err := l.Acquire(t.Context(), "other", quorum.TTL(30*time.Second)); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("Acquire with a long TTL = %v, want ErrInvalidTTL", err)
		}
	})
}

func TestLeaseSurvivesTheReplacementOfDeadStores(t *testing.T) {
	inBubble(t, 7, func(t *testing.T, b *bed) {
		sets := []layout{{stores: []int{0, 1, 2, 3, 4}}, {stores: []int{0, 1, 5, 3, 4}}, {stores: []int{0, 1, 5, 3, 6}}}
		l := b.lockerFor(sets[0])
		lease := must(t, l, "k")
		for i, dead := range []int{2, 4} {
			r := rollout{b, sets[i], sets[i+1]}
			b.down(dead)
			r.follow(l)
			for _, stage := range allSteps {
				if report, err := quorum.Change(t.Context(), b.lockerFor(r.old), b.lockerFor(r.new), stage); report == nil || report.Stage != stage {
					t.Fatalf("Change to %v = %+v, %v", stage, report, err)
				}
				time.Sleep(3 * time.Second)
			}
		}
		time.Sleep(30 * time.Second)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

// A lease that returns to the old set stops tracking its votes in the added stores. If it enters the
// joint set again before it is extended, an outage of those stores must not end it early.
func TestLeaseThatReturnedToTheOldSetSurvivesABriefOutageOfTheAddedStores(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		client := r.without()
		l := client.client()
		r.advance(2*time.Second, quorum.ChangeJoining)
		lease := must(t, l, "k", quorum.NoRenew())
		b.settle()
		client.down(3, 4, 5)
		time.Sleep(2 * time.Second) // the client returns to the old set
		client.heal(3, 4, 5)
		r.advance(2*time.Second, quorum.ChangeJoined)

		client.down(3, 4, 5)
		left := lease.Remaining()
		if err := lease.Extend(t.Context(), 15*time.Second); !errors.Is(err, quorum.ErrNoQuorum) || lease.Err() != nil {
			t.Fatalf("Extend with %v left = %v, want ErrNoQuorum and a lease that is still held", left, err)
		}
		client.heal(3, 4, 5)
		if err := lease.Extend(t.Context(), 15*time.Second); err != nil {
			t.Error(err)
		}
	})
}
