package credentials

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errRejected = errors.New("wrong password")

func TestPauseLimitsLoginsAndEndsWhileCallsKeepArriving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pause
		var logins, failures atomic.Int32
		var accepts atomic.Bool
		callFor := func(d time.Duration) {
			var all sync.WaitGroup
			for range d / (10 * time.Millisecond) {
				all.Go(func() {
					err := p.Begin("secret")
					if err == nil {
						logins.Add(1)
						time.Sleep(95 * time.Millisecond)
						if !accepts.Load() {
							err = errRejected
						}
						p.End(err, err != nil)
					}
					if errors.Is(err, errRejected) {
						failures.Add(1)
					}
				})
				time.Sleep(10 * time.Millisecond)
			}
			all.Wait()
		}
		callFor(2 * maxPause) // the pause grows to its full length
		logins.Store(0)
		failures.Store(0)
		callFor(10 * maxPause)
		if logins.Load() < 9 || logins.Load() > 10 || failures.Load() != 3000 {
			t.Errorf("%d logins and %d failures in ten pauses, want one login for each, and 3000 failures", logins.Load(), failures.Load())
		}
		accepts.Store(true)
		callFor(maxPause + time.Second)
		failures.Store(0)
		if callFor(time.Second); failures.Load() > 0 {
			t.Errorf("%d calls failed after the server had accepted a login", failures.Load())
		}
	})
}

func TestPauseAppliesOnlyToRejectedCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pause
		_ = p.Begin("old")
		p.End(errors.New("connection refused"), false)
		if err := p.Begin("old"); err != nil {
			t.Errorf("Begin after an outage = %v", err)
		}
		p.End(errRejected, true)
		time.Sleep(time.Second)
		p.End(errRejected, true)
		if old, edited := p.Begin("old"), p.Begin("new"); old != errRejected || edited != nil {
			t.Errorf("Begin = %v with the rejected credentials, and %v with new ones", old, edited)
		}
	})
}

// A server's directory service may fail for a moment. A pause of seconds would then end a lease with a short TTL.
func TestPauseLastsNoLongerThanTheRejections(t *testing.T) {
	for _, outage := range []time.Duration{0, 50 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			const retry = 10 * time.Millisecond
			var p Pause
			began := time.Now()
			for ; ; time.Sleep(retry) {
				if p.Begin("secret") != nil {
					continue
				}
				if time.Since(began) > outage {
					break
				}
				p.End(errRejected, true)
			}
			if took := time.Since(began); took > 2*outage+retry {
				t.Errorf("rejections for %v prevented logins for %v", outage, took)
			}
		})
	}
}

func TestPastRejectionsDoNotFailConcurrentLogins(t *testing.T) {
	for rejections, idle := range map[int]time.Duration{1: time.Second, 5: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var p Pause
			for range rejections {
				time.Sleep(maxPause)
				_ = p.Begin("secret")
				p.End(errRejected, true)
			}
			time.Sleep(idle)
			if err := errors.Join(p.Begin("secret"), p.Begin("secret")); err != nil {
				t.Errorf("%v after %d rejections: %v", idle, rejections, err)
			}
		})
	}
}

func TestLateRejectionOfOldCredentialsDoesNotPauseNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pause
		_, _ = p.Begin("old"), p.Begin("new")
		p.End(nil, false)
		p.End(errRejected, true)
		if err := p.Begin("new"); err != nil {
			t.Errorf("Begin = %v", err)
		}
	})
}
