//go:build linux

package pgstore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
)

// The call limit allows for one round trip, but not for two.
func TestDistantServerThatGrantsLocksIsAvailable(t *testing.T) {
	t.Parallel()
	const limit = 4 * time.Second
	p := testserver.NewProxy(t, shared(t).Addr)
	session := pool(t, strings.Replace(shared(t).URL(), shared(t).Addr, p.Addr, 1)+"&pool_max_conns=1")
	locks := acceptance.Locker(t, store(t, session), quorum.CallLimit(limit), quorum.TTL(time.Minute))
	acceptance.Initialize(t, locks)
	for range 3 { // prepares the statements
		acceptance.Cycle(t, locks, "k")
		acceptance.AwaitWritable(t, locks)
	}
	p.Delay(limit * 27 / 100) // each way
	defer p.Delay(0)
	acceptance.Cycle(t, locks, "k")
	status, err := locks.Inspect(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	if err := status.Stores[0].Err; err != nil {
		t.Errorf("the store grants locks, but is reported as unavailable: %v", err)
	}
}
