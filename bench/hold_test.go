//go:build linux

package bench

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// hold waits for d, equally long under every library.
//
// A Go timer does not. On Linux, an idle runtime waits for timers in whole milliseconds, counted from
// the last network event, so the waiters' traffic prolongs the hold. A sleep in a system call is
// precise, but keeps one of the scheduler's processors from the other clients. A timerfd wakes the
// goroutine through the network poller, and has neither effect.
func hold(d time.Duration) error {
	if d <= 0 { // a timerfd would never expire
		return nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create the timer of a hold: %w", err)
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer timer.Close()
	if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return fmt.Errorf("set the timer of a hold: %w", err)
	}
	var expirations [8]byte
	_, err = timer.Read(expirations[:])
	return err
}

func TestHoldReturnsAndIsNeverShort(t *testing.T) {
	for _, d := range []time.Duration{0, time.Nanosecond, time.Millisecond} {
		began := time.Now()
		if err := hold(d); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < d {
			t.Errorf("hold(%v) returned after %v", d, took)
		}
	}
}
