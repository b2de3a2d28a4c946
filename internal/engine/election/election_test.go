package election

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func newCandidate(lead func(ctx context.Context, term int) (bool, error)) *Candidate[int] {
	term := 0
	return &Candidate[int]{
		Key: "k", Label: "me", Lead: lead,
		Accept:       func(int) {},
		Acquire:      func(context.Context, func(string)) (int, error) { term++; return term, nil },
		FollowsCrash: func(int) bool { return false },
		Owner:        func(context.Context, string) string { return "" },
		WatchLabel:   func(ctx context.Context, _ string, _ func(string)) { <-ctx.Done() },
	}
}

func TestCandidateCampaignsAgainOnlyAfterALoss(t *testing.T) {
	done := errors.New("done")
	var leaders []string
	c := newCandidate(func(_ context.Context, term int) (bool, error) { return term < 3, done })
	c.OnLeader = func(label string) { leaders = append(leaders, label) }
	if err := c.Run(t.Context()); err != done || !slices.Equal(leaders, []string{"me", "", "me", "", "me", ""}) {
		t.Errorf("Run() = %v with leaders %q, want three terms", err, leaders)
	}
}

// When several candidates share a context, one may be granted the lock that another releases
// because of the cancellation.
func TestCanceledCandidateDeclinesTheLock(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	led, declined := false, false
	c := newCandidate(func(context.Context, int) (bool, error) { led = true; return false, nil })
	c.Acquire = func(context.Context, func(string)) (int, error) { cancel(); return 1, nil }
	c.Decline = func(context.Context, int) { declined = true }
	if err := c.Run(ctx); !errors.Is(err, context.Canceled) || led || !declined {
		t.Errorf("Run() = %v, led: %v, declined: %v; want Canceled and a declined lease", err, led, declined)
	}
}

func TestLeaderYieldsToAPreferredCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c := newCandidate(func(ctx context.Context, term int) (bool, error) {
			if term == 1 {
				<-ctx.Done()
			}
			return false, nil
		})
		c.Preference = Yields
		// A preferred candidate waits during the second second.
		c.WatchOwner = func(ctx context.Context, key string, changed func(string)) {
			for ; ctx.Err() == nil && key == "k"+PreferredSuffix; time.Sleep(100 * time.Millisecond) {
				changed(map[bool]string{true: "other"}[time.Since(start)/time.Second == 1])
			}
		}
		if err := c.Run(t.Context()); err != nil || time.Since(start) < 2*time.Second {
			t.Errorf("Run() = %v after %v, want a second term once the other candidate has gone", err, time.Since(start))
		}
		time.Sleep(time.Second) // lets the watches end
	})
}
