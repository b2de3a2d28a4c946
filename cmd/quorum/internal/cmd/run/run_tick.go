//go:build unix

package run

import (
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

// resolveTick sets once to the name of the current tick. Without --wait, a periodic
// run waits only until its period ends, so that the successors of a hung job do not pile up.
func (r *runFlags) resolveTick(now time.Time) error {
	if r.tick != "" {
		r.once = r.tick
		return nil
	}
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
