package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// withCOfAnotherDeployment returns the bed's set with the server c of a newer deployment, such as staging,
// that has the same store names.
func (b *bed) withCOfAnotherDeployment() *quorum.CombinedStore {
	staging := newBed(b.t, 3, quorum.Consensus(), memstore.Forgetful())
	staging.acquireAbove(staging.locker(), "first", 0)
	return b.withOtherC(staging.spoil[2])
}

// Here the other deployment's a and b are older than this one's, and its c is newer.
func TestServerOfAnotherDeploymentAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, staging *bed) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		right := b.locker()
		b.acquireAbove(right, "first", 0)
		staging.memory[2].Restart(false)
		requireOneHolder(t, 2*time.Minute, 5*time.Second, staging.locker())
		b.acquireAbove(right, "warm", 0)
		holder := must(t, right, b.keyWithOrder(0, 2, 1))
		checkSingleHolder(t, holder, b.lockerOf(b.withOtherC(staging.spoil[2])), 0)
	})
}

func TestServerOfAnotherDeploymentDoesNotQuarantineTheOtherStores(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		wrong := b.lockerOf(b.withCOfAnotherDeployment())
		countHolders(t, "other", wrong)
		closeNow(t, wrong)
		if _, err := b.locker().TryAcquire(t.Context(), "job"); err != nil {
			t.Errorf("one call with a wrong DSN for c has caused an outage, with disputes for %q: %v", b.disputes(), err)
		}
	})
}

func TestServerOfAnotherDeploymentIsRejectedUnderAnyName(t *testing.T) {
	for server := range 3 {
		inUsedSet(t, func(t *testing.T, b *bed) {
			staging := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
			other := staging.locker()
			staging.acquireAbove(other, "first", 0)
			wrong := b.lockerOf(b.withOtherC(&alias{staging.memory[server], "c"}))
			requireOneHolder(t, 2*time.Minute, 2*time.Second, b.locker(), wrong)
			if err := wrong.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "another deployment") {
				t.Errorf("with staging's server %d, Check returned %v", server, err)
			}
			for _, l := range []*quorum.Locker{b.locker(), other} {
				if status, _ := l.Inspect(t.Context(), "job"); status.Spare != 1 {
					t.Errorf("with staging's server %d, a correct client has the status %+v", server, status)
				}
			}
		})
	}
}

// The server is the right one, but all stores have been renumbered since it was last used.
func TestReturningServerRejoinsOnceItIsDeclaredForgotten(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		replaced := b.lockerOf(b.withOtherC(emptyServer("c")))
		requireOneHolder(t, 2*time.Minute, 5*time.Second, replaced)
		b.memory[0].Restart(false)
		requireOneHolder(t, 2*time.Minute, 5*time.Second, replaced)
		closeNow(t, replaced)
		l := b.locker()
		if err := l.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "quorum init --forgotten") {
			t.Fatalf("Check returned %v", err)
		}
		if err := l.Forgotten(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		requireOneHolder(t, 2*time.Minute, 5*time.Second, l)
		if status, _ := l.Inspect(t.Context(), "job"); status.Spare != 1 {
			t.Errorf("the status is %+v", status)
		}
	})
}
