package pgstore

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
)

func TestGraceDelaysOnlyTheCancellationOfARunningStatement(t *testing.T) {
	const ms, deadline = time.Millisecond, time.Second
	for name, c := range map[string]struct {
		graceful          bool
		cancelAt, wantEnd time.Duration
		want              error
	}{
		"canceled while running":     {true, ms, 101 * ms, context.Canceled},
		"canceled before":            {true, 0, 0, context.Canceled},
		"canceled without grace":     {false, ms, ms, context.Canceled},
		"canceled near the deadline": {true, deadline - ms, deadline, context.DeadlineExceeded},
		"timed out":                  {true, time.Hour, deadline, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				time.AfterFunc(c.cancelAt, cancel)
				synctest.Wait()
				statement, end := new(Store).statementContext(ctx, c.graceful)
				defer end()
				<-statement.Done()
				if took := time.Since(began); took != c.wantEnd || statement.Err() != c.want {
					t.Errorf("got %v after %v, want %v after %v", statement.Err(), took, c.want, c.wantEnd)
				}
			})
		})
	}
}

// Locker.Close waits for a watch only for its Request.Limit, even if another Locker began the statement.
func TestGracePeriodEndsWithinTheLimitOfEveryWatch(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := &Store{limits: quorum.Limits{Watches: true}, db: failingListener{err: io.EOF}}
		for _, step := range []struct{ limit, want time.Duration }{
			{0, 100 * ms}, {time.Second, 100 * ms}, {50 * ms, 25 * ms}, {time.Second, 25 * ms}, {0, 25 * ms},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			statement, end := s.statementContext(ctx, true)
			if err := s.Watch(ctx, quorum.Request{Key: "k", Limit: step.limit}, nil); !errors.Is(err, io.EOF) {
				t.Errorf("Watch = %v, want the listener's error", err)
			}
			canceled := time.Now()
			cancel()
			<-statement.Done()
			end()
			if took := time.Since(canceled); took != step.want {
				t.Errorf("after a limit of %v, the statement continued for %v, want %v", step.limit, took, step.want)
			}
		}
	})
}
