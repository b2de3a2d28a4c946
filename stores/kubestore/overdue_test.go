package kubestore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestVoteIsOverdueOneTTLAfterItsLastRenewal(t *testing.T) {
	node := testserver.Leases(t)
	kubeconfig := node.Kubeconfig(node.Admin)
	holder := openObserver(t, kubeconfig)
	ofHolder := newClocks(holder)
	declareNew(t, holder)
	began := ofHolder.wall
	check := func(after time.Duration, want bool) {
		t.Helper()
		newcomer := openObserver(t, kubeconfig)
		newClocks(newcomer).wall = began.Add(after)
		if got := contended(t, newcomer, voteRequest("k", owner())); got.Overdue != want || got.Left != maxTTL {
			t.Errorf("after %v: Overdue = %v and Left = %v, want %v and the full TTL", after, got.Overdue, got.Left, want)
		}
	}
	first, second := voteRequest("k", owner()), voteRequest("k", owner())
	first.Mode, second.Mode = quorum.ModeShared, quorum.ModeShared
	first.Floor = mustAcquire(t, holder, first).Token
	check(maxTTL, false)
	check(maxTTL+time.Second, true)

	ofHolder.wall = began.Add(maxTTL / 2)
	mustExtend(t, holder, first)
	check(maxTTL+time.Second, false)
	check(2*maxTTL, true)

	ofHolder.wall = began.Add(2 * maxTTL)
	mustAcquire(t, holder, second)
	check(2*maxTTL, false) // one reader is on time
	mustRelease(t, holder, second)
	check(2*maxTTL, true) // its writes have not refreshed the other vote
}

func TestSingleAttemptOfANewClientOutlastsAnOverdueQuarantineAndVote(t *testing.T) {
	node := testserver.Leases(t)
	kubeconfig := node.Kubeconfig(node.Admin)
	tryAcquire := func(later time.Duration) (*quorum.Lease, error) {
		s := openObserver(t, kubeconfig)
		s.SetWall(func() time.Time { return time.Now().Add(later) })
		l, err := quorum.New(s, quorum.MaxTTL(3*time.Second), quorum.TTL(3*time.Second), quorum.CallLimit(time.Second))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close(t.Context()) })
		return l.TryAcquire(t.Context(), "k", quorum.NoRenew())
	}
	if _, err := tryAcquire(0); !errors.Is(err, quorum.ErrNoQuorum) {
		t.Fatalf("TryAcquire in a new quarantine = %v, want ErrNoQuorum", err)
	}
	crashed, err := tryAcquire(time.Minute)
	if err != nil {
		t.Fatalf("TryAcquire after the quarantine: %v", err)
	}
	if _, err := tryAcquire(0); !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("TryAcquire while the vote is on time = %v, want ErrHeld", err)
	}
	lease, err := tryAcquire(2 * time.Minute)
	if err != nil {
		t.Fatalf("TryAcquire after the crash: %v", err)
	}
	if crashed.Remaining() > 0 || lease.Previous() != quorum.PreviousExpired {
		t.Errorf("the earlier lease has %v left, and Previous = %v; want it expired", crashed.Remaining(), lease.Previous())
	}
}
