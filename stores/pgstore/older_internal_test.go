package pgstore

import (
	"testing"
	"time"
)

func TestFastPollingResumesWhileRequestsKeepArriving(t *testing.T) {
	s := new(Store)
	s.delivery.failed()
	s.delivery.failed()
	pollFor := func(d time.Duration, olderWaiter bool) (fastPolls int) {
		for range d / time.Second {
			s.olderWaiters.until.Add(-int64(time.Second)) // a second passes
			if q := s.withOlderWaiterCheck(query{awaitedKeys: "keys"}); len(q.into) > 0 {
				_ = s.olderWaiters.Scan(olderWaiter)
			}
			fast, advice := s.MissesNotifications()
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
		t.Errorf("%d polls were fast beside an older waiter", n)
	}
	pollFor(olderWaiterMemory, false)
	if n := pollFor(time.Minute, false); n != 60 {
		t.Errorf("%d of 60 polls were fast after the older waiter had left", n)
	}
}

func TestStoreWithNotificationsLooksForNoOlderWaiters(t *testing.T) {
	s := new(Store)
	s.delivery.failed()
	s.delivery.succeeded()
	if q := s.withOlderWaiterCheck(query{text: "select 1", awaitedKeys: "keys"}); q.text != "select 1" {
		t.Errorf("the statement became %q", q.text)
	}
}
