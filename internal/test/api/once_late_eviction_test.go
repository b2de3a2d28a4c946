package api_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum"
)

// The first machine records its tick after expiry, and another machine's version of the history replaces
// that record. The first machine acquires the lock again and must add the tick to a history that has moved
// on. The tick that this evicts must be summarized, even if the first attempt fails.
func TestRetriedLateRecordSummarizesTheTickThatItEvicts(t *testing.T) {
	for name, fails := range map[string]bool{"first attempt succeeds": false, "first attempt fails": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				defer b.settle()
				tick := func(i int) string { // two alternating series
					return fmt.Sprintf("%s-%03d", strings.Repeat(string(rune('a'+i%2)), 40), i/2)
				}
				runs := map[string]int{}
				run := func(l *quorum.Locker, tick string, options ...quorum.Option) error {
					return l.Once(t.Context(), "job", tick, func(context.Context, *quorum.Lease) error { runs[tick]++; return nil }, options...)
				}
				const completed = 100
				third, thirdLinks := b.faultyValuesClient()
				for i := range completed {
					if err := run(third, tick(i)); err != nil {
						t.Fatal(err)
					}
				}
				b.settle()
				before, err := third.Ticks(t.Context(), "job")
				if err != nil {
					t.Fatal(err)
				}

				second, secondLinks := b.faultyValuesClient()
				secondLinks[0].readOnly.Store(true)
				secondLinks[1].readOnly.Store(true)
				thirdLinks[0].down.Store(true)
				var armed, outage atomic.Bool
				var links [3]*afterValueWrite
				for i, m := range b.memory {
					links[i] = &afterValueWrite{faultyValues: faultyValues{Store: m}, outage: &outage}
				}
				links[1].hook = func() {
					if armed.Swap(false) {
						if err := run(third, tick(completed+1)); err != nil {
							t.Error(err)
						}
						outage.Store(fails)
					}
				}
				first := b.lockerOf(mustCombine(t, quorum.Consensus(), links[0], links[1], links[2]))
				err = first.Once(t.Context(), "job", tick(completed), func(context.Context, *quorum.Lease) error {
					if err := run(second, tick(completed), quorum.FailOnOutage()); !errors.Is(err, quorum.ErrNoQuorum) {
						t.Errorf("the second machine got %v, want ErrNoQuorum", err)
					}
					links[2].down.Store(true)
					armed.Store(true)
					return nil
				}, quorum.NoRenew())
				if err != nil {
					t.Fatal(err)
				}

				after, err := third.Ticks(t.Context(), "job")
				if err != nil {
					t.Fatal(err)
				}
				for _, evicted := range slices.DeleteFunc(before, func(tick string) bool { return slices.Contains(after, tick) }) {
					if err := run(third, evicted); !errors.Is(err, quorum.ErrTickTooOld) {
						t.Errorf("Once = %v after %d runs of the evicted tick %q, want ErrTickTooOld", err, runs[evicted], evicted)
					}
				}
			})
		})
	}
}

// afterValueWrite is a link that calls hook before it delivers the response to a write of a value. If
// outage is set, the next request for a value on a link with a hook fails.
type afterValueWrite struct {
	faultyValues
	hook   func()
	outage *atomic.Bool
}

func (s *afterValueWrite) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if s.hook != nil && s.outage.Swap(false) {
		return "", false, errors.New("unavailable")
	}
	value, complete, err := s.faultyValues.SwapValue(ctx, r, old, put)
	if s.hook != nil && old != put {
		s.hook()
	}
	return value, complete, err
}
