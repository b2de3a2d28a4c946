package pgstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
)

var secondAttempt = &operation{quorum.VerbAcquire, quorum.Request{Key: "k", Owner: quorum.Owner{Attempt: 2}}}

func TestFastPollingResumesWhileRequestsKeepArriving(t *testing.T) {
	s := new(Store)
	s.delivery.failed()
	s.delivery.failed()
	synctest.Test(t, func(t *testing.T) {
		pollFor := func(d time.Duration, legacyWaiter bool) (fastPolls int) {
			for range d / time.Second {
				time.Sleep(time.Second)
				if legacyWaiter && s.checksLegacyWaiters(secondAttempt) {
					s.legacyWaiters.add(secondAttempt.Key, legacyWaiterMemory)
				}
				fast, advice := s.MissesNotifications(secondAttempt.Key)
				if advice == nil {
					t.Fatal("the advice is missing")
				}
				if fast {
					fastPolls++
				}
			}
			return fastPolls
		}
		if n := pollFor(time.Minute, true); n > 0 {
			t.Errorf("%d polls were fast beside a legacy waiter", n)
		}
		pollFor(legacyWaiterMemory, false)
		if n := pollFor(time.Minute, false); n != 60 {
			t.Errorf("%d of 60 polls were fast after the legacy waiter had left", n)
		}
	})
}

func TestKeysWithLegacyWaitersDoNotAccumulate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w legacyWaiters
		for i := range 1000 {
			w.add(fmt.Sprint(i), legacyWaiterMemory)
			time.Sleep(legacyWaiterMemory / 10)
		}
		if n := len(w.until); n < 10 || n > 25 {
			t.Errorf("%d keys are stored, of which 10 should be current", n)
		}
	})
}

func TestStoreWithNotificationsLooksForNoLegacyWaiters(t *testing.T) {
	s := new(Store)
	s.delivery.failed()
	before := s.checksLegacyWaiters(secondAttempt)
	s.delivery.succeeded()
	if after := s.checksLegacyWaiters(secondAttempt); !before || after {
		t.Errorf("the check is %v without notifications, and %v with them", before, after)
	}
}

// failingListener is a database whose LISTEN connections fail with err.
type failingListener struct {
	database
	err error
}

func (f failingListener) listener(context.Context) (*pgx.Conn, func(), error) { return nil, nil, f.err }

func TestOnlyARepeatedLossOfNotificationsIsReportedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{limits: quorum.Limits{Watches: true}}
		delay := func(ctx context.Context, err error) time.Duration {
			s.db = failingListener{err: err}
			s.SkipRetestPause()
			began := time.Now()
			got := s.Watch(ctx, quorum.Request{Key: "k"}, nil)
			want := err
			if ctx.Err() != nil {
				want = nil
			}
			if !errors.Is(got, want) {
				t.Fatalf("Watch = %v, want %v", got, want)
			}
			return time.Since(began)
		}
		if delay(t.Context(), errNotDelivered) > 0 {
			t.Error("the first loss is reported late, although waiters need it to start polling")
		}
		if delay(t.Context(), errNotDelivered) < listenLimit-laterPatience {
			t.Error("the second loss is reported too soon, which causes an early poll")
		}
		if delay(t.Context(), io.EOF) > 0 {
			t.Error("a broken connection is reported late")
		}
		brief, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if delay(brief, errNotDelivered) > time.Millisecond {
			t.Error("a canceled watch keeps waiting")
		}
	})
}
