package pgstore

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
)

// failingListener is a database whose LISTEN connections fail with err.
type failingListener struct {
	database
	err error
}

func (f failingListener) dial(context.Context) (*pgx.Conn, func(), error) { return nil, nil, f.err }

func TestOnlyARepeatedLossOfNotificationsPostponesTheNextWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{limits: quorum.Limits{Watches: true}}
		s.SkipRetestPause()
		for i, step := range []struct {
			err   error
			delay time.Duration
		}{
			{errNotDelivered, 0}, {errNotDelivered, 0}, {io.EOF, retestPause}, {errNotDelivered, 0},
		} {
			s.db = failingListener{err: step.err}
			began := time.Now()
			err := s.Watch(t.Context(), quorum.Request{Key: "k"}, nil)
			if took := time.Since(began); !errors.Is(err, step.err) || took != step.delay {
				t.Errorf("watch %d = %v after %v, want %v after %v", i, err, took, step.err, step.delay)
			}
		}
		brief, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		began := time.Now()
		if err := s.Watch(brief, quorum.Request{Key: "k"}, nil); err != nil || time.Since(began) > time.Millisecond {
			t.Errorf("a canceled watch returned %v after %v, want nil after 1ms", err, time.Since(began))
		}
	})
}
