package telemetry

import (
	"context"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/clock"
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
			if _, got := l.NewRecord(t.Context(), step.level, "message", step.key, 0); got != step.want {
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

func TestFailuresAreReportedOncePerInterval(t *testing.T) {
	var h Health
	at := clock.Instant(0).Add
	for _, step := range []struct {
		at    time.Duration
		count int
		due   bool
	}{{0, 1, true}, {time.Second, 1, false}, {RepeatReport, 2, true}, {RepeatReport + time.Second, 1, false}} {
		if count, due := h.Failed(at(step.at)); count != step.count || due != step.due {
			t.Errorf("Failed at %v = %d, %v, want %d, %v", step.at, count, due, step.count, step.due)
		}
	}
	if _, _, recovered := h.Succeeded(at(RepeatReport + recoveredAfter)); recovered {
		t.Error("the store recovered too soon after a failure")
	}
	if lasted, count, recovered := h.Succeeded(at(2 * RepeatReport)); !recovered || lasted != 2*RepeatReport || count != 1 {
		t.Errorf("Succeeded = %v, %d, %v", lasted, count, recovered)
	}
	if _, _, recovered := h.Succeeded(at(3 * RepeatReport)); recovered {
		t.Error("the recovery was reported twice")
	}
}
