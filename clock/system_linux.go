package clock

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// clockBoottime is CLOCK_BOOTTIME of clock_gettime(2). It is like CLOCK_MONOTONIC but also
// runs while the machine is suspended.
const clockBoottime = 7

// System returns the default clock for locks. On Linux it tracks CLOCK_BOOTTIME, which includes
// time in suspend, to within 10 µs. It reports real time even in a testing/synctest bubble; use
// [Go] there.
func System() Clock {
	if origin == origin.Round(0) { // the wall clock was out of range at startup; see readGo
		return machine{}
	}
	return process
}

// Machine returns a clock whose readings can be compared between the processes of this
// machine, for stores that write them to disk. On Linux it is CLOCK_BOOTTIME.
func Machine() Clock { return machine{} }

type machine struct{}

func (machine) Now() Instant { return boottime() }

func boottime() Instant {
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		// Linux has had this clock since 2.6.39. If a sandbox blocks it, a lease could expire
		// unnoticed during a suspend.
		panic("clock: clock_gettime(CLOCK_BOOTTIME): " + errno.Error())
	}
	return Instant(time.Duration(ts.Sec)*time.Second + time.Duration(ts.Nsec))
}

var process = newSystem(readGo, boottime)

// system computes CLOCK_BOOTTIME, usually without a system call, because it is read for every
// store response.
//
// CLOCK_BOOTTIME is CLOCK_MONOTONIC plus the time spent in suspend. Go reads CLOCK_MONOTONIC and
// the wall clock without a system call, and only the wall clock advances during suspend. While
// their difference stays within tolerance, the cached suspend time is still correct. Otherwise it is
// read again.
//
// A suspend is missed only if the wall clock is set back by the same amount, to within tolerance,
// before the next reading.
type system struct {
	read func() (wall int64, up Instant, ok bool)
	boot func() Instant
	seen atomic.Pointer[offsets]
}

// offsets are the last measured offsets of the wall clock and CLOCK_BOOTTIME from CLOCK_MONOTONIC.
type offsets struct{ wall, suspended int64 }

const tolerance = int64(10 * time.Microsecond)

func newSystem(read func() (int64, Instant, bool), boot func() Instant) *system {
	s := &system{read: read, boot: boot}
	s.seen.Store(&offsets{})
	return s
}

// Now implements [Clock].
func (s *system) Now() Instant {
	wall, up, ok := s.read() // a suspend between the two readings is detected now or on the next call
	if !ok {
		return s.boot()
	}
	seen := s.seen.Load()
	if off := wall - int64(up) - seen.wall; off > tolerance || off < -tolerance {
		return s.refresh(wall, up, seen)
	}
	return up + Instant(seen.suspended)
}

// refresh refreshes the suspend time. If the machine is suspended between its readings, the next call
// to Now finds that the offsets do not match and refreshes again.
func (s *system) refresh(wall int64, up Instant, seen *offsets) Instant {
	boot := s.boot()
	_, after, _ := s.read()
	if int64(after-up) > tolerance { // the process was preempted, so the readings are inconsistent
		return max(boot, up+Instant(seen.suspended))
	}
	suspended := int64(boot - up) // too long by at most the time between the two readings
	if off := suspended - seen.suspended; off <= tolerance && off >= -tolerance {
		suspended = seen.suspended // only the wall clock changed; keep the value to stay monotonic
	}
	s.seen.CompareAndSwap(seen, &offsets{wall - int64(up), suspended})
	return up + Instant(suspended)
}
