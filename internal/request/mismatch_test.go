package request_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request"
	"github.com/quorumlock/quorum/stores/memstore"
)

// rewriting is a store that replaces its rejections.
type rewriting struct {
	quorum.Store
	rewrite func(*quorum.RefusedError) *quorum.RefusedError
}

func (s rewriting) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	g, err := s.Store.Acquire(ctx, r)
	if e := (*quorum.RefusedError)(nil); errors.As(err, &e) {
		return g, s.rewrite(e)
	}
	return g, err
}

// Current stores report their sets in a field, so their Reason is irrelevant. Released stores report
// them only in the Reason.
func TestLockerExplainsMismatchFromFieldOrText(t *testing.T) {
	const (
		one, two  = "00000000000000aa", "00000000000000aa and 00000000000000bb"
		otherSet  = "probably configured for a set with a store"
		migrating = "a membership change is in progress"
	)
	field := func(served string) *quorum.RefusedError {
		e := &quorum.RefusedError{Outcome: quorum.OutcomeMismatch}
		request.DescribeMismatch(e, served, 1)
		e.Reason = "reworded"
		return e
	}
	text := func(reason string) *quorum.RefusedError {
		return &quorum.RefusedError{Outcome: quorum.OutcomeMismatch, Reason: reason}
	}
	for name, tc := range map[string]struct {
		rejection *quorum.RefusedError // nil for that of the memory store, reworded
		want      string
	}{
		"field from the model":         {nil, "with MaxTTL 2m instead of 1m"},
		"field with one set":           {field(one), otherSet},
		"field with two sets":          {field(two), migrating},
		"malformed reply":              {field("xyz"), "reworded"},
		"released store with one set":  {text("it serves the set " + one + " and was asked for 0000000000000001: do all"), otherSet},
		"released store with two sets": {text(request.MismatchReason(two, 1)), migrating},
		"released Inspect":             {text("it serves the sets " + two), migrating},
		"custom store":                 {text("wrong tenant " + one), "wrong tenant"},
	} {
		t.Run(name, func(t *testing.T) {
			try := func(s quorum.Store, maxTTL time.Duration) error {
				l, err := quorum.New(s, quorum.MaxTTL(maxTTL), quorum.TTL(time.Minute), quorum.CallLimit(20*time.Second))
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = l.Close(t.Context()) }()
				_, err = l.TryAcquire(t.Context(), "k")
				return err
			}
			s := memstore.New("a")
			if err := try(s, 2*time.Minute); err != nil {
				t.Fatal(err)
			}
			err := try(rewriting{s, func(e *quorum.RefusedError) *quorum.RefusedError {
				e.Reason = "reworded"
				return cmp.Or(tc.rejection, e)
			}}, time.Minute)
			if !errors.Is(err, quorum.ErrMismatch) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("TryAcquire = %v, want ErrMismatch with %q", err, tc.want)
			}
		})
	}
}
