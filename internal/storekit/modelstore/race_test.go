package modelstore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

func TestConflictingCallsRetrySequentially(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		races := modelstore.NewRaces()
		first, second, other := races.Begin("k"), races.Begin("k"), races.Begin("another key")
		if err := errors.Join(first.Lost(t.Context(), 0), other.Lost(t.Context(), 0)); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- second.Lost(t.Context(), 0) }()
		synctest.Wait()
		select {
		case <-done:
			t.Fatal("two conflicting calls for one key retried concurrently")
		default:
		}
		first.End()
		first.End() // as happens with a deferred End
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		second.End()
		other.End()
	})
}

func TestConflictBackoffIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		races := modelstore.NewRaces()
		race := races.Begin("k")
		defer race.End()
		for lost := 1; lost < 10; lost++ {
			began := time.Now()
			if err := race.Lost(t.Context(), 20*time.Millisecond); err != nil {
				t.Fatal(err)
			}
			if paused, most := time.Since(began), min(time.Duration(lost)*20*time.Millisecond, 100*time.Millisecond); paused > most+1 {
				t.Errorf("paused for %v after %d conflicts, want at most %v", paused, lost, most)
			}
		}
	})
}

func TestRaceHonorsContextAndReportsConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		races := modelstore.NewRaces()
		first, second := races.Begin("k"), races.Begin("k")
		if err := first.Lost(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		defer first.End()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := second.Explain(second.Lost(ctx, 0))
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "after 1 conflicts") {
			t.Errorf("error after a conflict = %v, want a timeout that reports the conflict", err)
		}
		second.End()
	})
}
