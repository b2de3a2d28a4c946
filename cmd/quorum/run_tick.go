//go:build unix

package main

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the binary is often copied into images without zone files

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/period"
)

// minPeriodWait lets a run that starts at the very end of its period reach the stores.
const minPeriodWait = 2 * time.Second

// resolveTick replaces the value of --once with the name of the current tick. Without --wait, a periodic
// run waits only until its period ends, so that the successors of a hung job do not pile up.
func (r *runFlags) resolveTick(now time.Time) error {
	tick, err := period.TickAt(r.once, now)
	if err != nil {
		return exit.Usagef("--once %q: %v", r.once, err)
	}
	if tick.Local {
		if err := checkTimeZone(r.once); err != nil {
			return err
		}
	}
	r.once = tick.Name
	if tick.End.IsZero() {
		return nil
	}
	r.start = &tick.Start
	if !r.waitLimited {
		r.waitLimited, r.wait = true, max(tick.End.Sub(now).Round(time.Millisecond), minPeriodWait)
	}
	return nil
}

// checkTimeZone returns an error if the local time zone could not be loaded. Go silently falls back to
// UTC, so machines would disagree about the tick.
func checkTimeZone(once string) error {
	if time.Local.String() != "UTC" {
		return nil
	}
	source := "TZ"
	zone, set := os.LookupEnv(source)
	if !set {
		source = "/etc/localtime"
		zone, _ = os.Readlink(source) // without the link, UTC is intended
	}
	if name := strings.TrimPrefix(zone, ":"); name == "" || slices.Contains([]string{"UTC", "UTC0", "UTC+0", "UTC-0"}, strings.ToUpper(path.Base(name))) {
		return nil
	}
	return exit.Usagef("--once %q: cannot load the time zone %q from %s; set TZ to an IANA name such as America/Los_Angeles or UTC", once, zone, source)
}

// checkNumber rejects a tick such as 5 or 300, which is an interval without its unit unless the job has
// had other numbers, as one that counts builds has. If the history is unavailable, the next start checks it.
func (s *session) checkNumber(ctx context.Context, key, tick string) error {
	if !period.MayLackUnit(tick) {
		return nil
	}
	done, err := s.Ticks(ctx, key)
	isOtherNumber := func(other string) bool { return other != tick && strings.Trim(other, "0123456789") == "" }
	if err != nil || slices.ContainsFunc(done, isOtherNumber) {
		return nil
	}
	return exit.Usagef("--once %[1]s: add a unit for an interval, as in %[1]ss or %[1]sm, or a prefix for a one-off name, as in build-%[1]s", tick)
}
