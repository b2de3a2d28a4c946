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
		callFor(time.Second) // several logins overlap with the first
		logins.Store(0)
		failures.Store(0)
		callFor(10 * pauseLength)
		if logins.Load() < 9 || logins.Load() > 10 || failures.Load() != 3000 {
			t.Errorf("%d logins and %d failures in ten pauses, want one login for each, and 3000 failures", logins.Load(), failures.Load())
		}
		accepts.Store(true)
		callFor(pauseLength + time.Second)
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
		if old, edited := p.Begin("old"), p.Begin("new"); old != errRejected || edited != nil {
			t.Errorf("Begin = %v with the rejected credentials, and %v with new ones", old, edited)
		}
	})
}
