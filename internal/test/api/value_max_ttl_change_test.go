package api_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Once the new set is open, its clients quarantine a store for the lower MaxTTL. A write on the joint set
// must not count an acknowledgment from a store that has lost its data and recovered since.
func TestWriteDoesNotOutlastTheQuarantineOfALowerMaxTTL(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: time.Second}}
		links := b.view()
		readOnly := &faultyValues{Store: b.memory[2]}
		set := mustCombine(t, quorum.Consensus(), links.spoil[0], links.spoil[1], readOnly)
		writer := b.lockerOf(set, quorum.MaxTTL(15*time.Second), quorum.TTL(15*time.Second))
		joint, err := quorum.DuringChange(t.Context(), writer, b.lockerOf(set, quorum.MaxTTL(time.Second), quorum.TTL(time.Second)))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(context.Background())
		lease := must(t, writer, "k")
		if err := lease.SetValue(t.Context(), "old"); err != nil {
			t.Fatal(err)
		}
		r.advance(time.Second, quorum.ChangeJoining)
		r.advance(0, quorum.ChangeOpened)

		readOnly.readOnly.Store(true)
		links.inject(onVerb(storetest.VerbValue, storetest.Latency(950*time.Millisecond)), 1) // within CallLimit
		written := make(chan error, 1)
		go func() { written <- lease.SetValue(t.Context(), "new") }()
		synctest.Wait()
		b.memory[0].Restart(false)
		next := b.lockerFor(r.new)
		for len(written) == 0 { // keeps a client running that restores the store
			_ = next.Do(t.Context(), "other", func(context.Context, *quorum.Lease) error { return nil })
			_, _ = next.Value(t.Context(), "other")
			time.Sleep(50 * time.Millisecond)
		}
		if err := <-written; errors.Is(err, quorum.ErrNoQuorum) {
			return // the write was not reported as successful
		} else if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		b.down(1)
		if got, err := must(t, next, "k").Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
		}
	})
}
