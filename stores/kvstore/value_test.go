package kvstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// splitting calls between after the first key of its next read of several keys.
type splitting struct {
	kvstore.Driver
	between func()
}

func (d *splitting) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	if d.between == nil || len(keys) < 2 {
		return d.Driver.Get(ctx, keys...)
	}
	first, status, err := d.Driver.Get(ctx, keys[0])
	if err != nil {
		return nil, status, err
	}
	d.between()
	d.between = nil
	rest, status, err := d.Driver.Get(ctx, keys[1:]...)
	return append(first, rest...), status, err
}

func TestReadThatOverlapsARestorationMissesNoValue(t *testing.T) {
	for _, knows := range []string{"nothing", "the record before the loss", "the incomplete record"} {
		s := newScene(t)
		d := &splitting{Driver: s.server}
		reader := s.client(d)
		s.setValue("k", time.Hour)
		if knows == "the record before the loss" {
			s.step(reader)
		}
		s.server.Wipe()
		quarantine := s.step(s.other).Quarantine
		s.now = s.now.Add(ttl)
		s.check(s.other.Raise(t.Context(), request(""), quorum.Raise{Quarantine: quarantine, Ceiling: 1}))
		if knows == "the incomplete record" {
			s.step(reader)
		}
		d.between = func() {
			s.setValue("k", time.Hour)
			s.other.AskForGap(t.Context(), "k", ms) // it must not make the next write of the record look like another request
			s.check(s.other.CompleteValues(t.Context(), request(""), s.step(s.other).Base))
		}
		if text, complete, err := reader.SwapValue(t.Context(), request("k"), "", ""); err != nil || complete && text != "x" {
			t.Errorf("a reader that knows %s: SwapValue = %q, complete %v, %v; want the restored value or an incomplete store", knows, text, complete, err)
		}
	}
}

// overtakenWriter calls before ahead of its next write.
type overtakenWriter struct {
	kvstore.Driver
	before func()
}

func (d *overtakenWriter) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if before := d.before; before != nil {
		d.before = nil
		before()
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestSwapThatLosesARaceReportsTheOtherValue(t *testing.T) {
	s := newScene(t)
	d := &overtakenWriter{Driver: s.server, before: func() { s.setValue("k", time.Hour) }}
	r := request("k")
	r.Keep = time.Hour
	if text, _, err := s.client(d).SwapValue(t.Context(), r, "", "y"); err != nil || text != "x" {
		t.Errorf("SwapValue = %q, %v; want the other client's value", text, err)
	}
}
