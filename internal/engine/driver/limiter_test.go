package driver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiterWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, abort := make(Limiter, 1), make(chan struct{})
		if left, err := l.Enter(t.Context(), time.Second, abort); left != time.Second || err != nil {
			t.Fatalf("free slot: %v, %v", left, err)
		}
		if _, err := l.Enter(t.Context(), time.Second, abort); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("no slot: %v, want a timeout", err)
		}
		time.AfterFunc(time.Second, l.Leave)
		if left, err := l.Enter(t.Context(), 3*time.Second, abort); left != 2*time.Second || err != nil {
			t.Errorf("slot after 1s of 3s: %v, %v", left, err)
		}
		close(abort)
		if _, err := l.Enter(t.Context(), -1, abort); err != ErrAborted {
			t.Errorf("aborted: %v", err)
		}
	})
}
