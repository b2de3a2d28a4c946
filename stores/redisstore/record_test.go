package redisstore_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// TestMembershipStepsAreIdempotent changes the server from one set of stores to
// another. Each step is done twice, as after an interruption.
func TestMembershipStepsAreIdempotent(t *testing.T) {
	s := store(t, client(t, testserver.Redis(t).Addr))
	const before, joint, after = quorum.Fingerprint(0xfeed), quorum.Fingerprint(0xa1), quorum.Fingerprint(0xb2)
	type sets = []quorum.Fingerprint
	r := request("k", owner())
	serves := func(want ...quorum.Fingerprint) {
		t.Helper()
		other := r
		other.Set = 0xdead // Serves responds to clients of any set
		got, err := s.Serves(t.Context(), other)
		slices.Sort(got)
		slices.Sort(want)
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("Serves = %v, %v; want %v", got, err, want)
		}
	}
	expectOutcome := func(set quorum.Fingerprint, want quorum.Outcome) {
		t.Helper()
		q := request("k", owner())
		q.Set = set
		_, err := s.Acquire(t.Context(), q)
		wantOutcome(t, err, want)
		if err == nil {
			mustRelease(t, s, q)
		}
	}
	serves()
	wantOutcome(t, s.Serve(t.Context(), r, sets{before}, sets{before, joint}), quorum.OutcomeMismatch)
	serves()
	declareNew(t, s)
	serves(before)
	for _, move := range []struct{ from, to sets }{
		{sets{before}, sets{joint, before}},
		{sets{before, joint}, sets{joint}},
		{sets{joint}, sets{joint, after}},
		{sets{after, joint}, sets{after}},
	} {
		for range 2 {
			if err := s.Serve(t.Context(), r, move.from, move.to); err != nil {
				t.Fatalf("Serve from %v to %v: %v", move.from, move.to, err)
			}
			serves(move.to...)
		}
		for _, set := range []quorum.Fingerprint{before, joint, after} {
			want := quorum.OutcomeMismatch
			if slices.Contains(move.to, set) {
				want = quorum.OutcomeGranted
			}
			expectOutcome(set, want)
		}
	}
	err := s.Serve(t.Context(), r, sets{before}, sets{joint})
	wantOutcome(t, err, quorum.OutcomeMismatch)
	if !contains(err.Error(), after.String()) {
		t.Errorf("Serve from an outdated configuration = %v, want an error that names the current one", err)
	}
	serves(after)
	for _, bad := range []sets{nil, {before, joint, after}} {
		err := s.Serve(t.Context(), r, sets{after}, bad)
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		if !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Serve to %v = %v, want ErrInvalidOption", bad, err)
		}
	}
}

// Two sets have different MaxTTLs. A client with the shorter one must neither shorten the other
// set's lease, as it would after a backward clock jump, nor let its keys expire.
func TestMembershipChangeKeepsLongerLeases(t *testing.T) {
	node, clock := stoppedRedis(t)
	s := store(t, client(t, node.Addr))
	declareNew(t, s)
	short, long := request("k", owner()), request("k", owner())
	long.Set, long.MaxTTL, long.TTL = 0xa1, time.Hour, time.Hour
	if err := s.Serve(t.Context(), long, []quorum.Fingerprint{short.Set}, []quorum.Fingerprint{short.Set, long.Set}); err != nil {
		t.Fatal(err)
	}
	short.Mode, long.Mode = quorum.ModeShared, quorum.ModeShared
	mustAcquire(t, s, long)
	mustAcquire(t, s, short)
	clock.Advance(50 * time.Minute)
	_, err := s.Acquire(t.Context(), request("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	if _, err := s.Extend(t.Context(), long); err != nil {
		t.Errorf("Extend of an unexpired lease: %v", err)
	}
}
