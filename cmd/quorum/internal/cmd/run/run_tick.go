//go:build unix

package run

import (
	"errors"
	"fmt"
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
	if errors.Is(err, period.ErrOffSchedule) {
		return &exit.Error{Code: exit.Mismatch, Err: fmt.Errorf("--once %q: %w", r.once, err)}
	} else if err != nil {
		return exit.Usagef("--once %q: %v", r.once, err)
	}
	if err := checkTimeZone(r.once); err != nil && tick.Local {
		return err
	}
	r.once = tick.Name
	if tick.End.IsZero() {
		return nil
	}
	r.start, r.late = &tick.Start, tick.Late
	if !r.waitLimited {
		r.waitLimited, r.wait = true, max(tick.End.Sub(now).Round(time.Millisecond), minPeriodWait)
	}
	return nil
}

// checkTimeZone returns an error if the time zone in TZ could not be loaded. Go silently falls back to
// UTC, so the days would not be the intended ones.
func checkTimeZone(once string) error {
	zone := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if time.Local.String() != "UTC" || zone == "" || slices.Contains([]string{"UTC", "UTC0", "UTC+0", "UTC-0"}, strings.ToUpper(path.Base(zone))) {
		return nil
	}
	return exit.Usagef("--once %q: cannot load the time zone %q from TZ; set it to an IANA name such as America/Los_Angeles or UTC", once, os.Getenv("TZ"))
}
