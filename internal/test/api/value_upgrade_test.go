package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestValueThatAnEarlierReleaseDeletedDoesNotReturn(t *testing.T) {
	const retention = 30 * 24 * time.Hour
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.storeExpiring("k", "row 1200", retention, 0, 1, 2)
		l := b.locker()
		if _, err := l.Value(t.Context(), "k"); err != nil { // removes the expiry
			t.Fatal(err)
		}
		r := b.request("k")
		r.Keep = retention
		for i := range 2 { // release 959f074e deletes the value, and the write ends before it reaches the slowest store
			if _, _, err := b.memory[i].SwapValue(t.Context(), r, b.entry(i, "k"), fmt.Sprintf("2 1 1 %d ", time.Now().Add(retention).Unix())); err != nil {
				t.Fatal(err)
			}
		}
		b.down(0)
		for _, when := range []string{"after the deletion", "a month later"} {
			if got, err := l.Value(t.Context(), "k"); got != "" || err != nil {
				t.Errorf("%s, Value = %q, %v", when, got, err)
			}
			time.Sleep(retention + time.Hour)
		}
	})
}

func TestReadRemovesAnExpiryThatAnEarlierReadMissed(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.storeExpiring("k", "row 1200", 30*24*time.Hour, 0, 1)
		l, links := b.faultyValuesClient()
		links[1].down.Store(true)
		links[2].readOnly.Store(true)
		read := func(when string) {
			if got, err := l.Value(t.Context(), "k"); got != "row 1200" || err != nil {
				t.Errorf("%s, Value = %q, %v", when, got, err)
			}
		}
		read("with one writable store")
		links[2].readOnly.Store(false)
		read("with a writable quorum")
		time.Sleep(31 * 24 * time.Hour)
		links[0].down.Store(true)
		links[1].down.Store(false)
		read("a month later")
	})
}

func TestTickIsNotRecordedOnlyOnDurableStoresThatAreLeaving(t *testing.T) {
	inVolatileBubble(t, "dv", func(t *testing.T, b volatileBed) {
		if err := b.client(0).Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := quorum.Change(t.Context(), b.client(0), b.client(1), quorum.ChangeOpened); err != nil {
			t.Fatal(err)
		}
		joint, err := quorum.Between(b.client(0), b.client(1))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(t.Context())
		ran, onceErr := runTick(t, joint, "1")
		_, err = quorum.Change(t.Context(), b.client(0), b.client(1), quorum.ChangeDone)
		if ran && onceErr == nil && err == nil {
			t.Error("the tick was recorded and the change has finished, but only a volatile store has the record")
		}
	}, memstore.Forgetful())
}
