package api_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Both holders have the same token, so the stores cannot fence off the first one.
func TestWriteBeforeMarshalDoesNotReplaceAWriteAfterResume(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		b.allowHandovers()
		slow := b.view()
		first := must(t, slow.lockerFor(threeStores), "k")
		slow.inject(onVerb(storetest.VerbValue, storetest.Latency(200*time.Millisecond)), 0, 1, 2)
		var write sync.WaitGroup
		write.Go(func() { _ = first.SetValue(t.Context(), "old") })
		synctest.Wait()
		data, err := first.Marshal()
		if err != nil {
			t.Fatal(err)
		}

		second, err := b.lockerFor(threeStores).Resume(t.Context(), data, quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}
		if err := second.SetValue(t.Context(), "new"); err != nil {
			t.Fatal(err)
		}
		write.Wait()
		if got, err := second.Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the holder read %q, %v, want its own write", got, err)
		}
	})
}
