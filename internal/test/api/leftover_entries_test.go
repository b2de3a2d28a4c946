package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestTryAcquireDoesNotTakeItsLockersQueueEntryForAHolder(t *testing.T) {
	const callLimit, delay = 500 * time.Millisecond, 200 * time.Millisecond
	for name, c := range map[string]struct {
		withdrawal storetest.Fault
		outage     time.Duration // if positive, the fault ends after this time, and before the attempt
		held       bool
		want       error
		within     time.Duration
	}{
		"slow":             {withdrawal: storetest.Latency(delay), within: delay},
		"failing":          {withdrawal: storetest.Fail(nil), want: quorum.ErrNoQuorum, within: callLimit},
		"hung":             {withdrawal: storetest.Hang(), want: quorum.ErrNoQuorum, within: callLimit},
		"given up":         {withdrawal: storetest.Fail(nil), outage: 6 * time.Second},
		"slow and held":    {withdrawal: storetest.Latency(delay), held: true, want: quorum.ErrHeld},
		"failing and held": {withdrawal: storetest.Fail(nil), held: true, want: quorum.ErrHeld},
	} {
		for _, stores := range []int{1, 3} {
			inBubble(t, stores, func(t *testing.T, b *bed) {
				holder := must(t, b.locker(), "k")
				l, view := b.ownView(quorum.CallLimit(callLimit))
				setRules := func(rules ...storetest.Rule) {
					for _, link := range view {
						link.Set(rules...)
					}
				}
				defer setRules()
				time.AfterFunc(time.Second, func() { setRules(storetest.On(releasesKey("k"), c.withdrawal)) })
				if _, err := l.Acquire(t.Context(), "k", quorum.Wait(1234*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
					t.Fatalf("%s: Acquire = %v, want ErrHeld", name, err)
				}
				if c.outage > 0 {
					time.Sleep(c.outage)
					setRules()
				}
				if !c.held {
					_ = holder.Release(t.Context())
				}
				began := time.Now()
				_, err := l.TryAcquire(t.Context(), "k")
				if took := time.Since(began); !errors.Is(err, c.want) || took > c.within {
					t.Errorf("%s, %d stores: TryAcquire = %v after %v of virtual time, want %v", name, stores, err, took, c.want)
				}
			})
		}
	}
}
