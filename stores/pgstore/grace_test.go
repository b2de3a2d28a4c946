package pgstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGraceDelaysOnlyTheCancellationOfARunningStatement(t *testing.T) {
	const s, deadline = time.Second, 10 * time.Second
	for name, c := range map[string]struct {
		grace, cancelAt, wantEnd time.Duration
		want                     error
	}{
		"canceled while running":     {2 * s, s, 3 * s, context.Canceled},
		"canceled before":            {2 * s, 0, 0, context.Canceled},
		"canceled without grace":     {0, s, s, context.Canceled},
		"canceled near the deadline": {2 * s, deadline - s, deadline, context.DeadlineExceeded},
		"timed out":                  {2 * s, time.Hour, deadline, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				time.AfterFunc(c.cancelAt, cancel)
				synctest.Wait()
				statement, end := withGrace(ctx, c.grace)
				defer end()
				<-statement.Done()
				if took := time.Since(began); took != c.wantEnd || statement.Err() != c.want {
					t.Errorf("got %v after %v, want %v after %v", statement.Err(), took, c.want, c.wantEnd)
				}
			})
		})
	}
}
