package primitives_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestBlockedSlotsShareOneCallLimit(t *testing.T) {
	const n, callLimit = 4, time.Second
	for range 30 { // the slots are tried in random order
		synctest.Test(t, func(t *testing.T) {
			servers := storetest.Servers(1)
			p, other := testbed.NewLinkedProcess(t, servers, quorum.CallLimit(callLimit)), testbed.NewLinkedProcess(t, servers)
			acknowledged := map[string]time.Time{}
			begin := time.Now().Add(6 * time.Second)
			for i := range n {
				acknowledged[fmt.Sprint("k#", i+1)] = begin.Add(time.Duration(i+1) * callLimit * 6 / 10)
			}
			p.Set(storetest.On(func(c storetest.Call) bool {
				return c.Verb == storetest.VerbRelease && time.Now().Before(acknowledged[c.Request.Key])
			}, storetest.DropReply(nil)))
			defer p.Set()
			for key := range acknowledged {
				go testbed.Must(t, p.Locker, key).Release(t.Context()) // exits within ReleaseLimit
				synctest.Wait()
				testbed.Must(t, other.Locker, key)
			}
			time.Sleep(time.Until(begin))
			slots, _ := p.Slots("k", n) // the arguments are valid
			_, err := slots.TryAcquire(t.Context())
			if took := time.Since(begin); err == nil || took > callLimit*11/10 {
				t.Errorf("TryAcquire = %v after %v, want a failure within about %v", err, took, callLimit)
			}
		})
	}
}
