package alarm_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/quorumlock/quorum/internal/engine/alarm"
)

func TestAlarmTimesOutEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a alarm.Alarm
		base := context.WithValue(t.Context(), ctxKey{}, "v")
		first := a.Set(base, time.Second)
		if first.Value(ctxKey{}) != "v" {
			t.Error("the context lacks the values of its parent")
		}
		if end, ok := first.Deadline(); !ok || time.Until(end) != time.Second {
			t.Errorf("Deadline = %v, %v; want one second from now", end, ok)
		}
		done := first.Done()
		time.Sleep(time.Second - 1)
		if first.Err() != nil {
			t.Error("the context expired before its deadline")
		}
		time.Sleep(time.Nanosecond)
		<-done
		if err := first.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Err after the deadline = %v, want DeadlineExceeded", err)
		}
		a.Stop()

		// The first call's timer must not cancel the second call, and the second call's timer must
		// not delay the third call's shorter timeout.
		second := a.Set(base, time.Minute)
		_ = second.Done()
		a.Stop()
		if err := second.Err(); !errors.Is(err, context.Canceled) {
			t.Errorf("Err after Stop = %v, want Canceled", err)
		}
		<-second.Done()
		third := a.Set(base, time.Second)
		start := time.Now()
		<-third.Done()
		if took := time.Since(start); took != time.Second {
			t.Errorf("the third call timed out after %v, want 1s", took)
		}
		a.Stop()
		if !errors.Is(first.Err(), context.DeadlineExceeded) {
			t.Error("the first context's error changed")
		}
	})
}

// Err is correct even if Done was never called and no timer runs.
func TestAlarmWithoutATimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a alarm.Alarm
		ctx := a.Set(t.Context(), time.Second)
		time.Sleep(time.Second)
		if err := ctx.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Err after the deadline = %v, want DeadlineExceeded", err)
		}
		<-ctx.Done()
	})
}

// A derived context is canceled with the call's context.
func TestAlarmCancelsDerivedContexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a alarm.Alarm
		inner, cancel := context.WithTimeout(a.Set(t.Context(), time.Second), time.Hour)
		defer cancel()
		<-inner.Done()
		if err := inner.Err(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Err of the derived context = %v, want DeadlineExceeded", err)
		}
	})
}

type ctxKey struct{}

func TestRetainedContextKeepsNoOtherCallAlive(t *testing.T) {
	var a alarm.Alarm
	defer a.Close()
	retained := a.Set(t.Context(), time.Second)
	a.Stop()
	value := new([64]byte)
	other := weak.Make(value)
	a.Set(context.WithValue(t.Context(), ctxKey{}, value), time.Second)
	a.Stop()
	runtime.GC()
	if other.Value() != nil {
		t.Error("the values of a call that has ended are still reachable")
	}
	runtime.KeepAlive(retained)
}
