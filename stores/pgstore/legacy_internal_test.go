package pgstore

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
)

var secondAttempt = &operation{quorum.VerbAcquire, quorum.Request{Key: "k", Owner: quorum.Owner{Attempt: 2}}}

func TestFastPollingResumesWhileRequestsKeepArriving(t *testing.T) {
	s := new(Store)
	s.delivery.failed(deliveryDoubtful)
	synctest.Test(t, func(t *testing.T) {
		pollFor := func(d time.Duration, legacyWaiter bool) (fastPolls int) {
			for range d / time.Second {
				time.Sleep(time.Second)
				if legacyWaiter && s.checksLegacyWaiters(secondAttempt) {
					s.legacyWaiters.add(secondAttempt.Key, legacyWaiterMemory)
				}
				fast, advice := s.MissesNotifications(secondAttempt.Key)
				if advice == nil {
					t.Fatal("the advice is missing")
				}
				if fast {
					fastPolls++
				}
			}
			return fastPolls
		}
		if n := pollFor(time.Minute, true); n > 0 {
			t.Errorf("%d polls were fast beside a legacy waiter", n)
		}
		pollFor(legacyWaiterMemory, false)
		if n := pollFor(time.Minute, false); n != 60 {
			t.Errorf("%d of 60 polls were fast after the legacy waiter had left", n)
		}
	})
}

func TestKeysWithLegacyWaitersDoNotAccumulate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w legacyWaiters
		for i := range 1000 {
			w.add(fmt.Sprint(i), legacyWaiterMemory)
			time.Sleep(legacyWaiterMemory / 10)
		}
		if n := len(w.until); n < 10 || n > 25 {
			t.Errorf("%d keys are stored, of which 10 should be current", n)
		}
	})
}

func TestStoreWithNotificationsLooksForNoLegacyWaiters(t *testing.T) {
	s := new(Store)
	s.delivery.failed(deliveryUntested)
	before := s.checksLegacyWaiters(secondAttempt)
	s.delivery.succeeded()
	if after := s.checksLegacyWaiters(secondAttempt); !before || after {
		t.Errorf("the check is %v without notifications, and %v with them", before, after)
	}
}
