package primitives_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func saveCheckpoint(t *testing.T, lease *quorum.Lease, text string) {
	t.Helper()
	if err := lease.SetValue(t.Context(), text); err != nil {
		t.Fatal(err)
	}
}

func TestCheckpointTakesOneRequestPerStore(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k")
		b.FaultAll(storetest.VerbValue, storetest.Latency(time.Millisecond)) // keeps the stores in step
		if _, err := lease.Value(t.Context()); err != nil {
			t.Fatal(err)
		}
		saveCheckpoint(t, lease, "row 1")
		b.Settle()
		before := b.Calls(storetest.VerbValue)
		saveCheckpoint(t, lease, "row 2")
		b.Settle()
		if n := b.Calls(storetest.VerbValue) - before; n != 3 {
			t.Errorf("a checkpoint took %d requests, want one for each of 3 stores", n)
		}
	})
}

func TestCheckpointRepairsASlowStoreThatMissedAWrite(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k")
		b.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Fail(nil)), 2)
		saveCheckpoint(t, lease, "row 1")
		b.Settle()
		b.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Latency(50*time.Millisecond)), 2)
		wantPrompt(t, "a checkpoint", func() error { return lease.SetValue(t.Context(), "row 2") })
		time.Sleep(time.Second)
		if got, _, err := b.Memory[2].SwapValue(t.Context(), b.Request("k"), "", ""); !strings.HasSuffix(got, " row 2") || err != nil {
			t.Errorf("the slow store has %q, %v, want the last checkpoint", got, err)
		}
	})
}

func TestCheckpointOutranksAWriteWithAnUnknownOutcome(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		l, links := b.FaultyValuesClient()
		lease := testbed.Must(t, l, "k")
		saveCheckpoint(t, lease, "row 1")
		b.Settle()
		links[1].Down.Store(true)
		links[2].Down.Store(true)
		for _, text := range []string{"row 2", "row 3"} {
			if err := lease.SetValue(t.Context(), text); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("SetValue on one store = %v, want ErrNoQuorum", err)
			}
		}
		links[0].Down.Store(true)
		links[1].Down.Store(false)
		links[2].Down.Store(false)
		saveCheckpoint(t, lease, "row 4")
		b.Down(2)
		if got, err := b.Locker().Value(t.Context(), "k"); got != "row 4" || err != nil {
			t.Errorf("Value = %q, %v, want the last successful write", got, err)
		}
	})
}
