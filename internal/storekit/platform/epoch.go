// Package platform provides the operating system features that local stores need: a boot ID, a
// monotonic clock shared by all processes, and detection of network file systems.
package platform

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// Epoch defines a store's clock for one boot. The monotonic clock restarts at each boot, so the
// store keeps the epoch in its record.
type Epoch struct {
	Boot   string
	Anchor int64      // the store's clock minus the machine's, in microseconds
	Life   model.Time // when the epoch began; later than any epoch before it
}

// Now reads the store's clock. It starts at the wall time when the epoch began and advances with
// the monotonic clock, so changing the wall clock or time zone does not affect expiry.
func (e Epoch) Now(c clock.Clock) model.Time {
	return model.Time(e.Anchor + int64(time.Duration(c.Now())/time.Microsecond))
}

// Next returns the epoch that follows e after a reboot, or after the record of e was lost.
func (e Epoch) Next(boot string, c clock.Clock, wall time.Time) Epoch {
	next := Epoch{Boot: boot}
	next.Anchor = wall.UnixMicro() - int64(next.Now(c))
	next.Life = max(next.Now(c), e.Life+1)
	return next
}
