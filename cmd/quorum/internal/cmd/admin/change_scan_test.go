package admin

import (
	"context"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/test/printed"
	"github.com/quorumlock/quorum/internal/test/slowlist"
)

// joining begins a change that adds a store, and returns it with its output.
func joining(t *testing.T, from *slowlist.Set) (*setChange, *strings.Builder) {
	opened := func(s *slowlist.Set) *session.StoreSet {
		found := &storeset.Set{DSNs: make([]string, len(s.Stores))}
		return &session.StoreSet{Set: found, Store: s.Combined, Locker: s.Locker, MaxTTL: time.Hour, Strategy: quorum.Consensus()}
	}
	to := slowlist.Open(t, append(slices.Clone(from.Stores), slowlist.NewStore("z")))
	if _, err := quorum.Change(t.Context(), from.Locker, to.Locker, quorum.ChangeJoining); err != nil {
		t.Fatal(err)
	}
	out := &strings.Builder{}
	return &setChange{from: opened(from), to: opened(to), stdout: out, stderr: out}, out
}

func TestChangeReportsHoldersThatItCouldNotCheck(t *testing.T) {
	show := func(ctx context.Context, c *setChange) error { return c.show(ctx) }
	showJSON := func(ctx context.Context, c *setChange) error { c.asJSON = true; return c.show(ctx) }
	warn := func(ctx context.Context, c *setChange) error {
		c.warn(ctx, quorum.ChangeOpened, quorum.ChangeOpened)
		return nil
	}
	apply := func(ctx context.Context, c *setChange) error { return c.apply(ctx) }
	for name, tc := range map[string]struct {
		command func(context.Context, *setChange) error
		faults  slowlist.Faults
		code    int
		want    []string
	}{
		"show":              {show, slowlist.Faults{EmptyPages: slowlist.Crowded}, 0, []string{"cannot check", "timed out after 3s", "quorum change apply"}},
		"show as JSON":      {showJSON, slowlist.Faults{ListErr: fs.ErrPermission}, 0, []string{`"holders_error"`, "permission denied"}},
		"a complete show":   {showJSON, slowlist.Faults{}, 0, []string{`"job"`, "!holders_error", "!cannot check"}},
		"a manual step":     {warn, slowlist.Faults{EmptyPages: slowlist.Crowded}, 0, []string{"warning: ", "timed out after 3s"}},
		"apply":             {apply, slowlist.Faults{EmptyPages: slowlist.Crowded}, exit.Held, []string{"job: held by"}},
		"an endless apply":  {apply, slowlist.Faults{EmptyPages: slowlist.Endless}, exit.Outage, []string{"--wait elapsed", "longer --wait", "!restore"}},
		"a forbidden apply": {apply, slowlist.Faults{ListErr: fs.ErrPermission}, exit.Outage, []string{"without a complete list", "permission denied"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := slowlist.NewSet(t, 3)
				set.Hold("job")
				c, out := joining(t, set)
				set.Inject(slowlist.Thrice(tc.faults)...)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := tc.command(ctx, c)
				session.PrintError(out, err)
				if exit.Code(err) != tc.code {
					t.Errorf("exit code %d, want %d:\n%s", exit.Code(err), tc.code, out)
				}
				printed.Expect(t, out.String(), tc.want...)
			})
		})
	}
}

func TestChangeDoesNotBlameHealthyStoresForItsTimeout(t *testing.T) {
	for _, wait := range []time.Duration{0, 50 * time.Millisecond, 150 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			set := slowlist.NewSet(t, 3)
			c, out := joining(t, set)
			set.Inject(slowlist.Thrice(slowlist.Faults{StageDelay: 100 * time.Millisecond})...)
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			_, err := c.advance(ctx, quorum.ChangeOpened)
			session.PrintError(out, err)
			printed.Expect(t, out.String(), "--wait elapsed", "longer --wait", "!do not respond", "!too few stores")
			time.Sleep(time.Second) // lets the calls in progress end
		})
	}
}
