package lockvalue

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// keepComplete raises source. Each of the two pauses passes before and after the raise takes effect.
func (f *fixture) keepComplete(t *testing.T, before, after time.Duration) {
	f.KeepComplete(t.Context(), 1, clock.Go(), time.Minute, time.Second, func() {
		time.Sleep(before)
		f.source.mu.Lock()
		f.source.base++
		f.source.mu.Unlock()
		time.Sleep(after)
	}, func() Store { return nil })
}

// The second operator first sees the store while it is incomplete, and raises it after it was marked complete.
func TestStoreStaysCompleteIfTwoOperatorsRaiseIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		var first sync.WaitGroup
		first.Go(func() { f.keepComplete(t, 0, 20*time.Millisecond) })
		time.Sleep(10 * time.Millisecond)
		f.keepComplete(t, 20*time.Millisecond, 0)
		if first.Wait(); !f.source.complete() {
			t.Error("the store is incomplete")
		}
	})
}

func TestStoreStaysCompleteIfItIsRaisedAgainBeforeItIsMarked(t *testing.T) {
	f := newFixture()
	f.Stores[1] = &raisedAgain{fakeStore: f.source}
	if f.keepComplete(t, 0, 0); !f.source.complete() {
		t.Error("the store is incomplete")
	}
}

// raisedAgain is a store that another raise reaches just before it is first marked complete.
type raisedAgain struct {
	*fakeStore
	once sync.Once
}

func (s *raisedAgain) MarkComplete(ctx context.Context, base int64) error {
	s.once.Do(func() { s.base++ })
	return s.fakeStore.MarkComplete(ctx, base)
}

func TestRaiseDoesNotCompleteAStoreThatWasIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		_ = f.source.wipe()
		_, _ = updateRecord(t.Context(), f.source, func(r *record) error { r.RaisedAt = time.Now(); return nil })
		if f.keepComplete(t, 0, 0); f.source.complete() || f.source.base != 2 {
			t.Errorf("the store has the base %d, want 2; complete: %v", f.source.base, f.source.complete())
		}
	})
}
