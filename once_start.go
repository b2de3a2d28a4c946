package quorum

import (
	"context"

	"github.com/quorumlock/quorum/internal/engine/ticks"
)

// repeatsLatestRun reports whether the job has completed this occasion under another tick; see
// [ticks.Start]. If not, it records this run as the latest. A rerun with [Again] is not part of the schedule.
func (c *onceCall) repeatsLatestRun(ctx context.Context, lease *Lease, history ticks.History) (bool, error) {
	start, needed := ticks.StartOf(ctx, c.key)
	if !needed || c.settings.again {
		return false, nil
	}
	start.Tick = c.tick
	latest, err := c.useRecord(ctx, ticks.StartName(c.key), lease, func(latest string) string {
		if repeats, _ := start.Repeats(latest, history); repeats {
			return latest
		}
		return start.Replace(latest)
	})
	if err != nil {
		return false, err
	}
	repeats, err := start.Repeats(latest, history)
	if err != nil {
		return true, c.locker.backend().opError("once", c.key, err)
	}
	return repeats, nil
}
