package redisstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// Earlier releases accept an AutoPipeliner, so programs may pass one.
func TestAutoPipelinerLocks(t *testing.T) {
	t.Parallel()
	pipeliner, err := client(t, testserver.Redis(t).Addr).AutoPipeline()
	if err != nil {
		t.Fatal(err)
	}
	s, err := redisstore.New("a", pipeliner)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	locks, err := quorum.New(s, quorum.TTL(time.Minute), quorum.CallLimit(15*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background())
	if err := locks.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		lease, err := locks.TryAcquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("TryAcquire of a held lock = %v, want ErrHeld", err)
		}
		if err := errors.Join(lease.Extend(t.Context(), time.Minute), lease.Release(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
}
