package sim

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Token formats a token relative to the first token of the run, such as "7" or "2 steps + 7".
func Token(token int64) string {
	first := epoch / int64(core.StepPeriod/time.Microsecond)
	steps, low := token>>core.StepBits-first, token&(1<<core.StepBits-1)
	if steps == 0 {
		return fmt.Sprint(low)
	}
	return fmt.Sprintf("%d steps + %d", steps, low)
}

var wakeNames = [...]string{"watch established", "vote released", "turn started", "next in queue", "watch ended"}

// WakeName describes a kind of notification.
func WakeName(k core.WakeKind) string { return wakeNames[k] }
