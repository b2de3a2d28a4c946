package lockvalue

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// remoteStore is a store behind one client's link.
type remoteStore struct {
	Store
	latency time.Duration
	copied  *atomic.Int64 // values that the client has read in order to copy them
}

func (s remoteStore) Swap(ctx context.Context, key string, old, put register.Value) (register.Response, error) {
	time.Sleep(s.latency)
	if key != RecordKey && s.copied != nil && old == put {
		s.copied.Add(1)
	}
	return s.Store.Swap(ctx, key, old, put)
}

// client returns another client of the fixture's stores, and the number of values that it has copied.
func (f *fixture) client(latency time.Duration) (*Set, *atomic.Int64) {
	copied := new(atomic.Int64)
	return &Set{
		Stores: []Store{remoteStore{f.target, latency, copied}, remoteStore{f.source, latency, nil}, remoteStore{f.stale, latency, nil}},
		Quorum: f.Quorum, WriteQuorum: f.WriteQuorum, ReportLoss: func(string, error) {},
	}, copied
}

// abandonClaim leaves the claim of a crashed client, whose clock was ahead by the given time.
func (f *fixture) abandonClaim(t *testing.T, ahead time.Duration) {
	r := restoration{Set: &f.Set, states: f.survey(t.Context()), targets: []int{0}}
	_, err := updateRecord(t.Context(), f.target, func(rec *record) error {
		rec.Claims = map[string]claim{r.task(): {By: "crashed", Until: time.Now().Add(core.ClaimPeriod + ahead)}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestConcurrentClientsCopyEachValueOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		var clients sync.WaitGroup
		var total atomic.Int64
		for range 10 {
			set, copied := f.client(100 * time.Millisecond) // the copy takes longer than one claim lasts
			clients.Go(func() {
				err := NewWorker(set).Restore(t.Context())
				if h, _ := Probe(t.Context(), f.target); err != nil || !h.Complete {
					t.Errorf("Restore = %v; complete: %v", err, h.Complete)
				}
				total.Add(copied.Load())
			})
		}
		clients.Wait()
		if total.Load() != fixtureKeys {
			t.Errorf("the clients copied %d values, want %d", total.Load(), fixtureKeys)
		}
	})
}

func TestAbandonedClaimDelaysTheCopyBrieflyWhateverItsClock(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, 0, claimSkew, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture()
			f.abandonClaim(t, ahead)
			start := time.Now()
			f.mustRestore(t, 2)
			if took := time.Since(start); took > 5*time.Second || (ahead == 0 && took < core.ClaimPeriod) {
				t.Errorf("with a clock that is %v ahead, the copy began after %v", ahead, took)
			}
		})
	}
}

func TestCloseDoesNotWaitForAnotherClientsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		f.abandonClaim(t, 0)
		w, start := NewWorker(&f.Set), time.Now()
		w.Start()
		synctest.Wait()
		if w.Close(t.Context()); time.Since(start) > 0 {
			t.Errorf("Close took %v", time.Since(start))
		}
	})
}

func TestClientThatStopsGivesUpItsClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		first, _ := f.client(0)
		if err := first.restoreOnce(t.Context(), always); !errors.Is(err, errInterrupted) {
			t.Fatalf("restore = %v", err)
		}
		if err := f.restoreOnce(t.Context(), never); err != nil {
			t.Errorf("the next client's restore = %v", err)
		}
	})
}

func TestNearClientTakesOverFromADistantOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		for n := range 10 * batchSize {
			f.source.values[keyName(n)] = written(2)
		}
		distant, copied := f.client(100 * time.Millisecond)
		near, _ := f.client(20 * time.Millisecond / slowFactor)
		var clients sync.WaitGroup
		for _, set := range []*Set{distant, near} {
			clients.Go(func() { _ = NewWorker(set).Restore(t.Context()) })
			time.Sleep(time.Second)
		}
		clients.Wait()
		if n := copied.Load(); n == 0 || n > 3*batchSize || !f.target.complete() {
			t.Errorf("the distant client copied %d values; complete: %v", n, f.target.complete())
		}
	})
}
