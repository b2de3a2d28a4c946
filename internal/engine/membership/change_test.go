package membership

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// fakeStores is a transport to stores that have only the sets that they serve.
type fakeStores struct {
	mu     sync.Mutex
	serves [2]core.Fingerprints
}

func (f *fakeStores) Begin(*driver.Driver, context.Context, driver.Sent, []core.Call, bool) core.Mask {
	return 0
}

func (f *fakeStores) Send(_ context.Context, store int, r core.Request) driver.Reply {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Verb == core.Serve {
		f.serves[store] = r.Serve.To
	}
	return driver.Reply{Response: core.Response{Outcome: core.Granted, Sets: f.serves[store]}}
}

func TestRunStopsAtAStoreOfAThirdSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := &fakeStores{serves: [2]core.Fingerprints{core.FingerprintsOf(1), core.FingerprintsOf(9)}}
		from, to, joint := side(t, "a", 1), side(t, "b", 2), side(t, "ab", 3)
		r := Run(t.Context(), Config{
			From: from, To: to, Joint: joint, Until: core.ChangeJoining, Transport: stores, Clock: clock.Go(),
			Stores: Stores{
				Servers: make([]Server, 2), Change: ChangeConfig(from, to, joint), Request: core.Request{MaxTTL: time.Second, Limit: time.Second},
				Stragglers: &fanout.Stragglers{},
			},
		})
		if a, b := r.Stores[0], r.Stores[1]; !a.Old || a.New || a.Foreign || b.Old || !b.New || !b.Foreign {
			t.Errorf("stores = %+v", r.Stores)
		}
		if !r.Finished || r.Conflict == nil || stores.serves[0] != core.FingerprintsOf(1) {
			t.Errorf("result = %+v, and the old store serves %v", r, stores.serves[0])
		}
	})
}
