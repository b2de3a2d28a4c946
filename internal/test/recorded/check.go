package recorded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// These constants repeat those of testdata/recorder/store.go.
const (
	set, nextSet = quorum.Fingerprint(0xfeeddeadbeefcafe), quorum.Fingerprint(7)
	maxTTL       = 10 * time.Minute
	heldKey      = "held/é.1"
	value        = "première\nvaleur"
)

// Store has the methods that [Recording.Check] calls.
type Store interface {
	quorum.Store
	quorum.HighWater
	quorum.Inspector
	quorum.Membership
	SwapValue(ctx context.Context, r quorum.Request, old, put string) (now string, complete bool, err error)
}

func request(key string, owner byte) quorum.Request {
	return quorum.Request{
		Key: key, Owner: quorum.Owner{ID: quorum.OwnerID{owner, 15: owner}, Attempt: 2},
		TTL: maxTTL, MaxTTL: maxTTL, Set: set, Limit: time.Minute,
	}
}

// Check verifies that a store, which holds the items of r, has everything that the release stored.
func (r Recording) Check(t *testing.T, s Store) {
	r.checkRecord(t, s)
	r.checkHolders(t, s)
	if r.Notes["values"] != "" {
		got, complete, err := s.SwapValue(t.Context(), request(heldKey, 0), "", "")
		if got != value || complete == r.quarantined() || err != nil {
			t.Errorf("value = %q, complete = %v, %v; want %q, complete unless quarantined", got, complete, err, value)
		}
	}
	if !r.quarantined() {
		r.checkRequests(t, s)
	}
}

func (r Recording) quarantined() bool { return r.Notes["quarantined"] != "" }

func (r Recording) checkRecord(t *testing.T, s Store) {
	want := []quorum.Fingerprint{set}
	if r.quarantined() {
		want = []quorum.Fingerprint{nextSet, set}
	}
	sets, err := s.Serves(t.Context(), request("", 0))
	if slices.Sort(sets); !slices.Equal(sets, want) || err != nil {
		t.Errorf("fingerprints = %v, %v; want %v", sets, err, want)
	}
	step, err := s.ReadStep(t.Context(), request("", 0))
	keepsTokens := step.Base == r.Number("base") && step.Step >= r.Number("step")
	if !keepsTokens || (step.Quarantine != "") != r.quarantined() || err != nil {
		t.Errorf("record = %+v, %v; want what the release reported: %v", step, err, r.Notes)
	}
}

func (r Recording) checkHolders(t *testing.T, s Store) {
	describe := func(h quorum.Holder) string { return fmt.Sprintf("%s: %s %v %d", h.Label, h.Owner, h.Mode, h.Token) }
	for _, lock := range []struct {
		key     string
		mode    quorum.Mode
		holders []byte
		last    byte // the owner that got the highest token
	}{
		{heldKey, quorum.ModeExclusive, []byte{1}, 1},
		{"shared", quorum.ModeShared, []byte{3, 4}, 4},
		{"released", quorum.ModeExclusive, nil, 5},
		{"forced", quorum.ModeExclusive, []byte{7}, 7},
	} {
		var got, want []string
		for _, owner := range lock.holders {
			digest := request("", owner).Owner.Digest()
			want = append(want, describe(quorum.Holder{Label: label(owner), Owner: digest, Mode: lock.mode, Token: r.token(owner)}))
		}
		state, err := s.Inspect(t.Context(), request(lock.key, 0))
		for _, h := range state.Holders {
			got = append(got, describe(h))
		}
		if slices.Sort(got); !slices.Equal(got, want) || state.Counter != r.token(lock.last) || err != nil {
			t.Errorf("%q has holders %q and counter %d, %v; want %q and %d", lock.key, got, state.Counter, err, want, r.token(lock.last))
		}
	}
}

// checkRequests covers the data that only the response to a request reveals.
func (r Recording) checkRequests(t *testing.T, s Store) {
	ctx := t.Context()
	if g, err := s.Extend(ctx, request(heldKey, 1)); g.Token != r.token(1) || err != nil {
		t.Errorf("the holder renewed token %d, %v; want %d", g.Token, err, r.token(1))
	}
	if _, err := s.Acquire(ctx, request("released", 5)); quorum.OutcomeOf(err) == quorum.OutcomeGranted {
		t.Error("the tombstone did not reject a delayed request")
	}
	if g, err := s.Acquire(ctx, request("released", 8)); g.Token != r.token(5)+1 || err != nil {
		t.Errorf("the next token is %d, %v; want %d", g.Token, err, r.token(5)+1)
	}
	var refused *quorum.RefusedError
	if _, err := s.Extend(ctx, request("forced", 6)); !errors.As(err, &refused) || !refused.Forced || refused.Label != label(7) {
		t.Errorf("the owner that lost its lock by force got %#v, want the label %q", err, label(7))
	}
	if r.Notes["ticket"] != "" {
		waiter := request(heldKey, 2)
		waiter.Wait, waiter.Keep, waiter.Claim = quorum.WaitTake, time.Minute, time.Second
		if _, err := s.Acquire(ctx, waiter); !errors.As(err, &refused) || refused.Ticket != r.Number("ticket") {
			t.Errorf("the waiter got %#v, want its ticket %d", err, r.Number("ticket"))
		}
	}
}

func (r Recording) token(owner byte) int64 { return r.Number(fmt.Sprint("token ", owner)) }

func label(owner byte) string { return fmt.Sprintf("owner %d é", owner) }
