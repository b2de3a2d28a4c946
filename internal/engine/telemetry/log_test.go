package telemetry

import (
	"context"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedMessagesAreDemoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLog(slog.NewTextHandler(io.Discard, nil))
		for i, step := range []struct {
			after time.Duration
			level slog.Level
			key   string
			want  bool
		}{
			{0, slog.LevelInfo, "a", true}, {0, slog.LevelInfo, "a", false}, {0, slog.LevelInfo, "b", true},
			{0, slog.LevelWarn, "a", true}, {0, slog.LevelWarn, "b", false}, {0, slog.LevelWarn, "", true},
			{0, slog.LevelError, "a", true}, {0, slog.LevelError, "a", true}, {logEvery, slog.LevelInfo, "a", true},
		} {
			time.Sleep(step.after)
			if _, got := l.NewRecord(t.Context(), step.level, "message", step.key); got != step.want {
				t.Errorf("step %d: enabled = %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestBlockedHandlerDelaysWritesOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &gatedHandler{gate: make(chan struct{})}
		l, start := NewLog(h), time.Now()
		for range maxPendingRecords + 3 {
			l.Write(t.Context(), slog.Record{})
		}
		if got, want := time.Since(start), (maxPendingRecords+3)*logWriteTimeout; got != want {
			t.Errorf("the writes took %v, want %v", got, want)
		}
		close(h.gate)
		if l.Write(t.Context(), slog.Record{}); h.missed.Load() != 3 {
			t.Errorf("missed = %d, want 3", h.missed.Load())
		}
	})
}

// gatedHandler blocks until gate is closed.
type gatedHandler struct {
	slog.Handler
	gate   chan struct{}
	missed atomic.Int64
}

func (h *gatedHandler) Handle(_ context.Context, r slog.Record) error {
	<-h.gate
	r.Attrs(func(a slog.Attr) bool { h.missed.Add(a.Value.Int64()); return true })
	return nil
}
