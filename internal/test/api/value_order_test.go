package api_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// A holder that reads a value writes it back under a newer version. These tests cover the ways in
// which a failed read could thereby replace a successful write.

// faultyValuesClient returns a Locker for three stores, with faults that affect only that Locker.
func (b *bed) faultyValuesClient() (*quorum.Locker, [3]*faultyValues) {
	links := [3]*faultyValues{{Store: b.memory[0]}, {Store: b.memory[1]}, {Store: b.memory[2]}}
	return b.lockerOf(mustCombine(b.t, quorum.Consensus(), links[0], links[1], links[2])), links
}

func TestFailedReadDoesNotReplaceAConcurrentWriteOfTheSameLease(t *testing.T) {
	for range 30 { // a random number orders versions that are otherwise equal
		inBubble(t, 3, func(t *testing.T, b *bed) {
			defer b.settle()
			l, links := b.faultyValuesClient()
			lease := must(t, l, "k")
			if err := lease.SetValue(t.Context(), "old"); err != nil {
				t.Fatal(err)
			}
			b.settle()

			links[1].readOnly.Store(true)
			links[2].down.Store(true)
			var read sync.WaitGroup
			read.Go(func() { _, _ = lease.Value(t.Context()) })
			synctest.Wait()
			links[0].down.Store(true)
			links[1].readOnly.Store(false)
			links[2].down.Store(false)
			err := lease.SetValue(t.Context(), "new")
			read.Wait()
			if err := errors.Join(err, lease.Release(t.Context())); err != nil {
				t.Fatal(err)
			}

			b.down(2)
			if got, err := must(t, b.locker(), "k").Value(t.Context()); got != "new" || err != nil {
				t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
			}
		})
	}
}

func TestFailedReadOfALaterHolderDoesNotReplaceASuccessfulWrite(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		slow := b.view()
		first := must(t, slow.lockerOf(mustCombine(t, quorum.Consensus(), slow.members()...)), "k", quorum.NoRenew())
		if err := first.SetValue(t.Context(), "old"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(first.Remaining() - 100*time.Millisecond)
		slow.inject(onVerb(storetest.VerbValue, storetest.Latency(900*time.Millisecond)), 0, 1)
		slow.down(2)
		written := make(chan error)
		go func() { written <- first.SetValue(t.Context(), "new") }()

		l, links := b.faultyValuesClient()
		links[0].readOnly.Store(true)
		links[1].readOnly.Store(true)
		second := must(t, l, "k")
		if _, err := second.Value(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Value = %v, want ErrNoQuorum", err)
		}
		_ = second.Release(t.Context())
		if err := <-written; errors.Is(err, quorum.ErrLost) {
			return // the write was not reported as successful
		} else if err != nil {
			t.Fatal(err)
		}

		b.down(0)
		if got, err := must(t, b.locker(), "k").Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
		}
	})
}
