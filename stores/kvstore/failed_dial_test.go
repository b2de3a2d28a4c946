package kvstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/stores/kvstore"
)

// stuckPool lets each read wait until its timeout, after it has recorded any rejected login.
type stuckPool struct {
	pooledPipeline
	rejectsLogins atomic.Bool
	rejected      atomic.Int64 // the time of the latest rejection, in Unix nanoseconds
}

func (*stuckPool) Connections() int { return 1 }

func (p *stuckPool) FailedDial() (time.Time, string) {
	return time.Unix(0, p.rejected.Load()), fs.ErrPermission.Error()
}

func (p *stuckPool) Get(ctx context.Context, _ ...string) ([]kvstore.Item, kvstore.Status, error) {
	if p.rejectsLogins.Load() {
		p.rejected.Store(time.Now().UnixNano())
	}
	<-ctx.Done()
	return nil, kvstore.Status{}, ctx.Err()
}

func TestTimeoutInTheQueueNamesOnlyADialThatFailedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		driver := &stuckPool{pooledPipeline: pooledPipeline{newPool(s.server, ms, ms, 0)}}
		store := s.client(driver)
		for _, rejects := range []bool{true, false} {
			driver.rejectsLogins.Store(rejects)
			time.Sleep(time.Second)
			errs := make([]error, 20)
			var releases sync.WaitGroup
			for i := range errs {
				releases.Go(func() { // exits with ctx
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					errs[i] = store.Release(ctx, request(fmt.Sprint("k", i)))
				})
			}
			releases.Wait()
			err := errors.Join(errs...)
			if named := strings.Contains(err.Error(), fs.ErrPermission.Error()); named != rejects {
				t.Errorf("logins are rejected: %v; the releases returned:\n%v", rejects, err)
			}
			if errors.Is(err, fs.ErrPermission) { // Check and Init would take that for the server's response
				t.Error("a request that was never sent counts as denied")
			}
		}
	})
}
