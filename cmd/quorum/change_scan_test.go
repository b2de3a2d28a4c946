//go:build linux

package main

import (
	"context"
	"io/fs"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// joining begins a change that adds a store, and returns it with its output.
func (s *sharedSet) joining() (*setChange, *buffer) {
	out := &buffer{}
	c := &setChange{from: s.set, to: s.open(append(slices.Clone(s.stores), newSharedStore("z"))), stdout: out, stderr: out}
	if _, err := quorum.Change(s.t.Context(), c.from.locker, c.to.locker, quorum.ChangeJoining); err != nil {
		s.t.Fatal(err)
	}
	return c, out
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
		faults  faults
		code    int
		want    []string
	}{
		"show":              {show, faults{emptyPages: crowded}, 0, []string{"cannot check", "timed out after 3s", "quorum change apply"}},
		"show as JSON":      {showJSON, faults{listErr: fs.ErrPermission}, 0, []string{`"holders_error"`, "permission denied"}},
		"a complete show":   {showJSON, faults{}, 0, []string{`"job"`, "!holders_error", "!cannot check"}},
		"a manual step":     {warn, faults{emptyPages: crowded}, 0, []string{"warning: ", "timed out after 3s"}},
		"apply":             {apply, faults{emptyPages: crowded}, exit.Held, []string{"job: held by"}},
		"an endless apply":  {apply, faults{emptyPages: endless}, exit.Outage, []string{"--wait elapsed", "longer --wait", "!restore"}},
		"a forbidden apply": {apply, faults{listErr: fs.ErrPermission}, exit.Outage, []string{"without a complete list", "permission denied"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := newSharedSet(t, 3)
				set.hold("job")
				c, out := set.joining()
				set.inject(thrice(tc.faults)...)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := tc.command(ctx, c)
				printError(out, err)
				if exit.Code(err) != tc.code {
					t.Errorf("exit code %d, want %d:\n%s", exit.Code(err), tc.code, out)
				}
				expectText(t, out.String(), tc.want...)
			})
		})
	}
}

func TestChangeDoesNotBlameHealthyStoresForItsTimeout(t *testing.T) {
	for _, wait := range []time.Duration{0, 50 * time.Millisecond, 150 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			set := newSharedSet(t, 3)
			c, out := set.joining()
			set.inject(thrice(faults{stageDelay: 100 * time.Millisecond})...)
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			_, err := c.advance(ctx, quorum.ChangeOpened)
			printError(out, err)
			expectText(t, out.String(), "--wait elapsed", "longer --wait", "!do not respond", "!too few stores")
			time.Sleep(time.Second) // lets the calls in progress end
		})
	}
}
