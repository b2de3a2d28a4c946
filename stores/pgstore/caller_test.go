//go:build unix

package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
)

// A batch skips a request that only joins the queue of a key without a row.
func TestCallerCompletesRequestsThatEveryBatchSkips(t *testing.T) {
	s, _, _ := fresh(t)
	ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller)}), time.Minute)
	defer cancel()
	var all sync.WaitGroup
	for i := range 20 {
		r := newRequest(fmt.Sprint("k#", i), owner())
		r.Wait, r.Keep, r.Claim = quorum.WaitQueue, time.Second, time.Second
		all.Go(func() {
			if _, err := s.Acquire(ctx, r); quorum.OutcomeOf(err) != quorum.OutcomeReady {
				t.Errorf("Acquire of %s = %v, want its turn", r.Key, err)
			}
		})
	}
	all.Wait()
}

func TestLateCopyOfARepeatedPollGetsNoTurn(t *testing.T) {
	s, _, _ := fresh(t)
	r := newRequest("k#1", owner())
	r.Wait, r.Keep, r.Claim = quorum.WaitQueue, time.Second, time.Second
	s.NoteRepeat(r)
	if _, err := s.Acquire(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeReady {
		t.Fatalf("Acquire = %v, want a turn", err)
	}
	_ = s.Release(t.Context(), r) // finds no vote
	if _, err := s.Acquire(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeContended {
		t.Errorf("Acquire after the release = %v, want a rejection", err)
	}
}

func TestDroppedAcquisitionIsUndeliveredUnlessItWasRepeated(t *testing.T) {
	s, _, _ := fresh(t)
	origin := batch.Origin{Caller: new(batch.Caller), Abandoned: new(atomic.Bool)}
	origin.Abandoned.Store(true)
	for _, repeated := range []bool{false, true} {
		r := newRequest("k#1", owner())
		r.Wait, r.Keep, r.Claim = quorum.WaitQueue, time.Second, time.Second
		if repeated {
			s.NoteRepeat(r)
		}
		_, err := s.Acquire(batch.WithOrigin(t.Context(), origin), r)
		if !errors.Is(err, batch.ErrSurplus) || quorum.OutcomeOf(err) != quorum.OutcomeContended {
			t.Fatalf("repeated = %v: Acquire = %v, want a rejection as surplus", repeated, err)
		}
		marker := reflect.New(reflect.TypeOf(quorum.Undelivered(err))) // the type is not exported
		if undelivered := errors.As(err, marker.Interface()); undelivered == repeated {
			t.Errorf("repeated = %v: undelivered = %v", repeated, undelivered)
		}
	}
}
