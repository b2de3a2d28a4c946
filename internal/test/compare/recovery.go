package main

import "time"

// The absolute check: at half of its capacity, a primitive is back to normal within two TTLs of the end
// of a fault, or of the start of a permanent one. It finds a collapse that the base has too.
const (
	halfLoad     = 0.5
	recoveryTTLs = 2

	// maxAbnormal tolerates the few long waits that random arrivals cause by themselves.
	maxAbnormal = 0.05
)

func (w workload) recoveryLimit() time.Duration { return recoveryTTLs * w.ttl }

func missesRecovery(w workload, o outcomes) bool {
	return w.fault != noFault && w.load <= halfLoad && o[abnormal] > maxAbnormal
}
