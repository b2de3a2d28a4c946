//go:build !linux && !darwin && !windows

package clock

// System returns the default clock for locks. On this operating system it is Go's monotonic clock
// plus every forward jump of the wall clock, because such a jump may be a sleep. Setting the wall
// clock forward therefore shortens leases.
func System() Clock { return process }

// Machine returns a clock shared by all processes on the machine. On this operating system it
// falls back to [System], which is not shared.
func Machine() Clock { return process }

var process = newSleepCounter(readGo, timeOfDay)
