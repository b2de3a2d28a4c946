package storetest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

const mixedCheck = "concurrent/writes among reads are stored"

// forgetful acknowledges one kind of write without storing it if a read is in progress.
type forgetful struct {
	*memstore.Store
	drops   string
	reading atomic.Int32
}

func (s *forgetful) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	s.reading.Add(1)
	defer s.reading.Add(-1)
	time.Sleep(2 * time.Millisecond)
	return s.Store.Inspect(ctx, r)
}

// delayAndDrop waits for a request's latency, and returns whether the request is then dropped.
func (s *forgetful) delayAndDrop(write string) bool {
	time.Sleep(time.Millisecond)
	return s.drops == write && s.reading.Load() > 0
}

// Begin makes the suite use the methods below.
func (s *forgetful) Begin(*quorum.Call) bool { return false }

func (s *forgetful) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	dropped := s.delayAndDrop("grants")
	g, err := s.Store.Acquire(ctx, r)
	if dropped && err == nil {
		time.Sleep(time.Millisecond) // the other contenders are rejected meanwhile
		err = s.Store.Release(ctx, r)
	}
	return g, err
}

func (s *forgetful) Release(ctx context.Context, r quorum.Request) error {
	if dropped := s.delayAndDrop("releases"); dropped {
		return nil
	}
	return s.Store.Release(ctx, r)
}

func (s *forgetful) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if dropped := s.delayAndDrop("values"); dropped && old != put {
		return put, true, nil
	}
	return s.Store.SwapValue(ctx, r, old, put)
}

func TestStoresThatDropWritesDuringReadsFail(t *testing.T) {
	for _, drops := range []string{"nothing", "grants", "releases", "values"} {
		t.Run(drops, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				failures, skipped := storetest.Examine(t, storetest.Factory{New: func(*testing.T) quorum.Store {
					return &forgetful{Store: memstore.New("a", memstore.WithClock(clock.Go())), drops: drops}
				}}, mixedCheck)
				if passed := len(failures) == 0; passed != (drops == "nothing") || skipped != "" {
					t.Errorf("failures = %q, skipped = %q", failures, skipped)
				}
			})
		})
	}
}

// distant is a driver whose reads take long enough for other requests to queue behind them.
type distant struct{ kvstore.Driver }

func (d distant) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	time.Sleep(time.Millisecond)
	return d.Driver.Get(ctx, keys...)
}

// Package kvstore combines the requests for a key, but only those that have to wait.
func TestKeyValueStoreWithLatencyStoresWritesAmongReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures, skipped := storetest.Examine(t, storetest.Factory{New: func(t *testing.T) quorum.Store {
			s, err := kvstore.New("a", distant{memkv.New(time.Now)}, kvstore.Config{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = s.Close() })
			return s
		}}, mixedCheck)
		if len(failures) > 0 || skipped != "" {
			t.Errorf("failures = %q, skipped = %q", failures, skipped)
		}
	})
}
