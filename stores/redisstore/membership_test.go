package redisstore_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestClusterCompletesStepsOfAChangeAfterItsPartitionsDiverged(t *testing.T) {
	t.Parallel()
	c := clusterClient(t, testserver.RedisCluster(t, 3, 0))
	s, first := store(t, c), store(t, c)
	redisstore.FewPartitions(s)
	redisstore.FirstPartition(first)
	declareNew(t, s)

	type sets = []quorum.Fingerprint
	r := request("", quorum.Owner{})
	stamped := func(stamp quorum.Fingerprint) sets { return sets{r.Set, r.Set ^ 0x55555555<<32 ^ stamp} }
	joined, opened := sets{r.Set}, sets{r.Set, 0xa1}
	mustServe := func(s *redisstore.Store, from, to sets) {
		t.Helper()
		if err := s.Serve(t.Context(), r, from, to); err != nil {
			t.Fatal(err)
		}
	}
	interrupt := func(from, to sets) {
		t.Helper()
		mustServe(s, from, to)
		mustServe(first, to, from)
	}
	mustReject := func(name string, from, to sets) {
		t.Helper()
		if err := s.Serve(t.Context(), r, from, to); quorum.OutcomeOf(err) != quorum.OutcomeMismatch {
			t.Errorf("%s: Serve = %v, want a mismatch", name, err)
		}
	}

	interrupt(joined, stamped(2))
	mustServe(s, joined, stamped(4))
	if got, err := s.Serves(t.Context(), r); err != nil || !slices.Contains(got, stamped(4)[1]) {
		t.Errorf("Serves = %v, %v; want %v", got, err, stamped(4))
	}

	mustReject("opening with an earlier nonce", stamped(2), opened)
	mustServe(s, stamped(4), stamped(6)) // fails if that request has opened a partition

	mustServe(s, stamped(6), joined)
	interrupt(joined, stamped(9)) // odd stamps are committed
	mustServe(s, joined, stamped(10))
	mustReject("abandon after a partial commit", stamped(10), sets{0xa0, r.Set})
	mustReject("commit over another nonce", stamped(10), stamped(11))
	mustServe(s, stamped(10), stamped(14))
	mustServe(s, stamped(14), stamped(15))

	if n, err := c.Del(t.Context(), redisstore.Tag(s, "k")+":record").Result(); n != 1 || redisstore.Tag(s, "k") == redisstore.Tag(first, "k") {
		t.Fatalf("deleted %d records, %v; want one that is not the first", n, err)
	}
	interrupt(stamped(15), opened)
	mustServe(s, stamped(15), stamped(17))
	mustServe(s, stamped(17), opened)
	if step, err := s.ReadStep(t.Context(), r); err != nil || step.Quarantine == "" {
		t.Errorf("ReadStep = %+v, %v; want the partition that lost its record in quarantine", step, err)
	}
}

// interruptedCommit applies the first commit to every partition but the first, and then fails.
type interruptedCommit struct {
	*redisstore.Store
	first *redisstore.Store
	done  atomic.Bool
}

func (s *interruptedCommit) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	commits := len(to) == 2 && (to[0]^to[1])>>32 == 0x55555555 && (to[0]^to[1])&1 == 1 // odd stamps are committed
	if !commits || s.done.Swap(true) {
		return s.Store.Serve(ctx, r, from, to)
	}
	return errors.Join(s.Store.Serve(ctx, r, from, to), s.first.Serve(ctx, r, to, from), errors.New("connection lost"))
}

func TestClusterCompletesAChangeAfterOneInterruptedCommit(t *testing.T) {
	t.Parallel()
	c := clusterClient(t, testserver.RedisCluster(t, 3, 0))
	s := &interruptedCommit{Store: store(t, c), first: store(t, c)}
	redisstore.FewPartitions(s.Store)
	redisstore.FirstPartition(s.first)
	locker := func(stores ...quorum.Store) *quorum.Locker {
		set, err := quorum.Combine(quorum.Consensus(), stores...)
		if err != nil {
			t.Fatal(err)
		}
		l, err := quorum.New(set, quorum.MaxTTL(2*time.Second), quorum.TTL(2*time.Second), quorum.CallLimit(time.Second))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	server := func(name string) quorum.Store {
		s, err := redisstore.New(name, client(t, testserver.Redis(t).Addr))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	a, b := server("r1"), server("r2")
	from, to := locker(s, a, b), locker(s, a, server("r3"))
	acceptance.Poll(t, time.Minute, "the stores to be initialized", func() bool { return from.Init(t.Context()) == nil })
	acceptance.Poll(t, 2*time.Minute, "the change to complete on every store", func() bool { // stores may time out on a loaded machine
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := quorum.Change(ctx, from, to, quorum.ChangeDone)
		return err == nil
	})
	if !s.done.Load() {
		t.Error("no commit was interrupted")
	}
}
