package ticks

import (
	"crypto/sha256"
	"fmt"
)

// Besides the [History] of its completed runs (ticks), a job has the stored values below. Their names are digests,
// because the job's key may leave no room for a longer suffix.

// SummaryName returns the name of a job's [Evicted].
func SummaryName(job string) string { return "evicted-" + digest(job) }

// StartName returns the name of the [Start] of a job's latest run.
func StartName(job string) string { return "latest-" + digest(job) }

// ReceiptName returns the name of a tick's receipt: a value that is [Completed] if the tick has completed. It is
// written when a tick is evicted from the history and [Evicted] does not record it.
func ReceiptName(job, tick string) string { return "tick-" + digest(job+"\n"+tick) }

// Completed is the text of a receipt.
const Completed = "done"

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:12])
}
