package api_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func saveCheckpoint(t *testing.T, lease *quorum.Lease, text string) {
	t.Helper()
	if err := lease.SetValue(t.Context(), text); err != nil {
		t.Fatal(err)
	}
}

func TestCheckpointTakesOneRequestPerStore(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(), "k")
		b.faultAll(storetest.VerbValue, storetest.Latency(time.Millisecond)) // keeps the stores in step
		if _, err := lease.Value(t.Context()); err != nil {
			t.Fatal(err)
		}
		saveCheckpoint(t, lease, "row 1")
		b.settle()
		before := b.calls(storetest.VerbValue)
		saveCheckpoint(t, lease, "row 2")
		b.settle()
		if n := b.calls(storetest.VerbValue) - before; n != 3 {
			t.Errorf("a checkpoint took %d requests, want one for each of 3 stores", n)
		}
	})
}

func TestCheckpointRepairsASlowStoreThatMissedAWrite(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(), "k")
		b.inject(onVerb(storetest.VerbValue, storetest.Fail(nil)), 2)
		saveCheckpoint(t, lease, "row 1")
		b.settle()
		b.inject(onVerb(storetest.VerbValue, storetest.Latency(50*time.Millisecond)), 2)
		wantPrompt(t, "a checkpoint", func() error { return lease.SetValue(t.Context(), "row 2") })
		time.Sleep(time.Second)
		if got, _, err := b.memory[2].SwapValue(t.Context(), b.request("k"), "", ""); !strings.HasSuffix(got, " row 2") || err != nil {
			t.Errorf("the slow store has %q, %v, want the last checkpoint", got, err)
		}
	})
}

func TestCheckpointOutranksAWriteWithAnUnknownOutcome(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		l, links := b.faultyValuesClient()
		lease := must(t, l, "k")
		saveCheckpoint(t, lease, "row 1")
		b.settle()
		links[1].down.Store(true)
		links[2].down.Store(true)
		for _, text := range []string{"row 2", "row 3"} {
			if err := lease.SetValue(t.Context(), text); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("SetValue on one store = %v, want ErrNoQuorum", err)
			}
		}
		links[0].down.Store(true)
		links[1].down.Store(false)
		links[2].down.Store(false)
		saveCheckpoint(t, lease, "row 4")
		b.down(2)
		if got, err := b.locker().Value(t.Context(), "k"); got != "row 4" || err != nil {
			t.Errorf("Value = %q, %v, want the last successful write", got, err)
		}
	})
}
