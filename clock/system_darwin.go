package clock

import "syscall"

// System returns the default clock for locks. On macOS, Go's monotonic clock stops during sleep, so
// System adds the time that [Machine] has gained on it.
func System() Clock { return process }

// Machine returns a clock whose readings can be compared between the processes of this machine, for
// stores that write them to disk. On macOS it is CLOCK_MONOTONIC, which includes sleep.
func Machine() Clock { return shared }

var (
	shared  = new(machine)
	process = newSleepCounter(readGo, shared.Now)
)

type machine struct{ latest highest }

// Now computes CLOCK_MONOTONIC as clock_gettime does in Apple's Libc (gen/clock_gettime.c), which
// package syscall does not expose.
func (m *machine) Now() Instant { return m.latest.raise(sinceBoot(bootTime, timeOfDay)) }

func bootTime() Instant {
	raw, err := syscall.Sysctl("kern.boottime")
	if err != nil { // a lease could expire unnoticed during sleep
		panic("clock: sysctl kern.boottime: " + err.Error())
	}
	return parseTimeval(raw)
}
