package minitest

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	wire "github.com/alicebob/miniredis/v2/server"
)

// miniredis has its own Lua interpreter, and only concurrent calls run the batch script.
func TestConcurrentCallsShareBatches(t *testing.T) {
	servers := start(t, 1)
	locks := fromClients().locker(t, servers)
	wantExclusion(t, locks, locks)
	var batches atomic.Int64
	opensSeries := regexp.MustCompile(`^[aer]\d+$`)
	servers[0].Server().SetPreHook(func(_ *wire.Peer, command string, args ...string) bool {
		if strings.EqualFold(command, "evalsha") && len(args) > 3 && opensSeries.MatchString(args[3]) {
			batches.Add(1)
		}
		return false
	})
	var tokens [16]int64
	for round := 0; round < 2 || batches.Load() < 6; round++ {
		if round == 100 || t.Failed() {
			t.Fatalf("stopped after %d rounds with %d batches", round, batches.Load())
		}
		var calls sync.WaitGroup
		for i := range tokens {
			calls.Go(func() {
				lease, err := locks.TryAcquire(t.Context(), fmt.Sprint("key ", i))
				if err = errors.Join(err, lease.Extend(t.Context(), time.Hour), lease.Release(t.Context())); err != nil {
					t.Error(err)
				}
				if round > 0 && lease.Token() != tokens[i]+1 {
					t.Errorf("token %d follows %d", lease.Token(), tokens[i])
				}
				tokens[i] = lease.Token()
			})
		}
		calls.Wait()
	}
}
