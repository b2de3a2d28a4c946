package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Store 0 is in both sets and loses the opening. Store 1 keeps it, but is unreachable at first.
func TestAbandonDoesNotRelyOnTheQuarantineOfASharedStore(t *testing.T) {
	for name, c := range map[string]struct {
		old, new     layout
		missed, lost []int
		ttl          time.Duration
	}{
		"three stores to one": {threeStores, layout{stores: []int{0}}, []int{2}, []int{0}, 15 * time.Second},
		"two stores replaced": {threeStores, layout{stores: []int{0, 3, 4}}, []int{2, 4}, []int{0, 3}, 15 * time.Second},
		"MaxTTL raised": {
			layout{stores: threeStores.stores, maxTTL: 5 * time.Second}, layout{stores: threeStores.stores, maxTTL: time.Minute},
			[]int{2}, []int{0}, time.Minute,
		},
	} {
		for _, repeated := range []bool{false, true} {
			t.Run(name+map[bool]string{false: "/abandoned once", true: "/abandoned again"}[repeated], func(t *testing.T) {
				inBubble(t, 5, func(t *testing.T, b *bed) {
					r := rollout{b, c.old, c.new}
					b.useOnce(r.old)
					r.advance(0, quorum.ChangeJoined)
					r.without(c.missed...).change(quorum.ChangeOpened)
					holder := must(t, r.without(c.missed...).lockerFor(r.new), "k", quorum.NoRenew(), quorum.TTL(c.ttl))
					b.settle()
					for _, i := range c.lost {
						b.memory[i].Restart(false)
					}
					joint, err := quorum.Between(r.without(1).lockerFor(r.old), r.without(1).lockerFor(r.new))
					if err != nil {
						t.Fatal(err)
					}
					_, _ = joint.Acquire(t.Context(), "other", quorum.Wait(time.Second)) // starts the longer quarantine
					_ = joint.Close(t.Context())
					report, _ := r.without(1).attempt(quorum.ChangeOld, 3*time.Second)
					t.Logf("the abandon reached %v", report.Stage)
					if repeated {
						_, _ = r.attempt(quorum.ChangeOld, 3*time.Second)
					}
					checkSingleHolder(t, holder, b.lockerFor(r.old), c.ttl)
				})
			})
		}
	}
}

func TestAbandonCompletesOnSlowStores(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		b.inject(storetest.Always(storetest.Latency(600*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		defer func() { // lets the slow calls end
			b.heal(0, 1, 2, 3, 4, 5)
			time.Sleep(time.Minute)
		}()
		must(t, b.lockerFor(r.old), "k", quorum.Wait(10*time.Second))
		r.change(quorum.ChangeJoined)
		if report, err := r.attempt(quorum.ChangeOld, 5*time.Minute); err != nil {
			t.Errorf("every store responds within CallLimit, but Change = %+v, %v", report.Stage, err)
		}
	})
}

// An outdated client is the first to use the store that lost the opening, which then serves the old set.
func TestAbandonNoticesTheQuarantineOfAStoreThatServesTheOldSet(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: []int{0}}}
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeJoined)
		r.without(2).change(quorum.ChangeOpened)
		holder := must(t, b.lockerFor(r.new), "k", quorum.NoRenew())
		b.settle()
		b.memory[0].Restart(false)
		b.useOnce(r.old)
		_, _ = r.without(1).attempt(quorum.ChangeOld, 3*time.Second)
		_, _ = r.attempt(quorum.ChangeOld, 3*time.Second)
		checkSingleHolder(t, holder, b.lockerFor(r.old), 5*time.Second)
	})
}
