package candidate

import (
	"cmp"
	"context"
	"time"
)

// timers infers the elector's RenewDeadline and RetryPeriod, which it does not pass to its lock.
// After a successful renewal, the elector sleeps for RetryPeriod. It then tries to renew with a
// context that expires after RenewDeadline, and steps down only at that deadline.
type timers struct {
	renewDeadline time.Duration // zero until the first renewal begins
	retryPeriod   time.Duration // zero until the second renewal begins
	renewed       time.Time     // when the latest renewal of this term succeeded
}

// observe records the start of a renewal. Retries and process pauses make RenewDeadline appear
// shorter and RetryPeriod longer, so it keeps the opposite extremes.
func (t *timers) observe(ctx context.Context) {
	if deadline, ok := ctx.Deadline(); ok {
		t.renewDeadline = max(t.renewDeadline, time.Until(deadline))
	}
	if !t.renewed.IsZero() {
		slept := min(time.Since(t.renewed), t.renewDeadline) // the elector requires a shorter RetryPeriod
		t.retryPeriod = min(slept, cmp.Or(t.retryPeriod, slept))
	}
}

// workAfterAcquisition returns how long the leader can work if its first renewal fails. Like
// workAfterRenewal, it assumes the proportions of Kubernetes' defaults for a timer that is still unknown.
func (t *timers) workAfterAcquisition(ttl time.Duration) time.Duration {
	return cmp.Or(t.renewDeadline, ttl*2/3)
}

// workAfterRenewal returns how long the leader can work after its last successful renewal.
func (t *timers) workAfterRenewal() time.Duration {
	return cmp.Or(t.retryPeriod, t.renewDeadline/5) + t.renewDeadline
}
