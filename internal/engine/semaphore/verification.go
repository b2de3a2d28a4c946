package semaphore

import (
	"sync/atomic"
	"time"
)

const verifiedFor = time.Second // how long a verification is recent

// Verification remembers when a count lock last passed its check. The zero value is not recent. It is safe
// for concurrent use.
type Verification struct{ at atomic.Pointer[time.Time] }

// Passed records a successful check.
func (v *Verification) Passed() {
	now := time.Now()
	v.at.Store(&now)
}

// Failed forgets the earlier checks.
func (v *Verification) Failed() { v.at.Store(nil) }

// IsRecent reports whether the verification can replace the check before a count lock is taken.
func (v *Verification) IsRecent() bool {
	at := v.at.Load()
	return at != nil && time.Since(*at) <= verifiedFor
}
