//go:build !linux && !windows

package clock

import "syscall"

// timeOfDay reads the wall clock. Unlike time.Now, it reports real time in a synctest bubble.
func timeOfDay() Instant {
	var tv syscall.Timeval
	_ = syscall.Gettimeofday(&tv) // it fails only for an invalid address
	return Instant(int64(tv.Sec)*1e9 + int64(tv.Usec)*1e3)
}
