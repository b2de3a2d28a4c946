package fanout

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

var errRejected = errors.New("rejected")

type store string

func (s store) Name() string { return string(s) }

func (store) Outcome(err error) core.Outcome {
	switch err {
	case nil:
		return core.Granted
	case errRejected:
		return core.Contended
	}
	return core.Unknown
}

func TestAllSurvivesStoresThatHangOrPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		start := time.Now()
		r := All(t.Context(), time.Second, []store{"hangs", "panics", "rejects", "works"}, func(_ context.Context, s store) (int, error) {
			switch s {
			case "hangs":
				<-hung
				return 0, nil
			case "panics":
				panic("bug")
			case "rejects":
				return 0, errRejected
			}
			time.Sleep(time.Millisecond)
			return 7, nil
		})
		if timeout := (*TimeoutError)(nil); !errors.As(r[0].Err, &timeout) || timeout.Limit != time.Second || time.Since(start) != time.Second {
			t.Errorf("hung store: %v after %v, want a timeout after 1s", r[0].Err, time.Since(start))
		}
		if r[1].Err == nil || !strings.Contains(r[1].Err.Error(), "bug") || r[2].Err != errRejected {
			t.Errorf("errors = %v and %v, want the panic and the rejection", r[1].Err, r[2].Err)
		}
		if r[3].Err != nil || r[3].Value != 7 || r[3].Took != time.Millisecond {
			t.Errorf("working store: %+v", r[3])
		}
	})
}

func TestCancellationIsNotATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := One(ctx, time.Second, store("a"), func(context.Context) (int, error) { <-hung; return 0, nil }); err != ErrPending {
			t.Errorf("One() = %v, want ErrPending", err)
		}
	})
}

func TestParallelStopsAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for ok, want := range map[bool]int64{true: 1000, false: 256} {
			var calls atomic.Int64
			Parallel(1000, func(int) bool { calls.Add(1); time.Sleep(time.Second); return ok })
			if calls.Load() != want {
				t.Errorf("f returns %v: %d calls, want %d", ok, calls.Load(), want)
			}
		}
	})
}
