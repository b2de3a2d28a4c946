package consulstore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// A store remembers what it has read and written. These tests check that a request which also advances the
// high-water mark, as one does every five minutes, still verifies that state and keeps it intact.

// unhurriedRequest is like longRequest, with a limit that a loaded machine does not reach.
func unhurriedRequest() quorum.Request {
	r := longRequest("k")
	r.Limit = time.Minute
	return r
}

func TestRenewalThatAdvancesTheStepChecksItsVote(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Consul(t).Addr)
	for _, end := range []string{"forced", "released"} {
		t.Run(end, func(t *testing.T) {
			s, other, wall := store(t, c, consulstore.Prefix(end)), store(t, c, consulstore.Prefix(end)), new(wallClock)
			wall.of(s)
			wall.of(other)
			declareNew(t, s)
			first, next := unhurriedRequest(), unhurriedRequest()
			first.Floor = mustAcquire(t, s, first).Token
			if end == "forced" {
				next.Kind = quorum.KindForce
			} else {
				mustRelease(t, other, first)
			}
			mustAcquire(t, other, next)

			wall.Advance(consulstore.StepPeriod)
			_, err := s.Extend(t.Context(), first)
			wantOutcome(t, err, quorum.OutcomeNotHeld)
		})
	}
}

func TestWriteOfTheRecordDoesNotMakeAQuarantineLookExpired(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Consul(t).Addr)
	for _, verb := range []string{"acquire", "raise"} {
		t.Run(verb, func(t *testing.T) {
			s, wall, r := store(t, c, consulstore.Prefix(verb)), new(wallClock), unhurriedRequest()
			wall.of(s)
			step, err := s.ReadStep(t.Context(), r) // starts a quarantine of an hour
			if err != nil || step.Quarantine == "" || step.Over {
				t.Fatalf("ReadStep = %+v, %v; want a quarantine that has not elapsed", step, err)
			}

			wall.Advance(consulstore.StepPeriod)
			if verb == "raise" {
				err = s.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Alone: true})
			} else {
				_, err = s.Acquire(t.Context(), r)
			}
			wantOutcome(t, err, quorum.OutcomeQuarantined)
			if refused, ok := errors.AsType[*quorum.RefusedError](err); ok && refused.Left <= 0 {
				t.Errorf("the rejection reports %v of quarantine left", refused.Left)
			}
		})
	}
}
