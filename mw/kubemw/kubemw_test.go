package kubemw_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw/kubemw"
	"github.com/quorumlock/quorum/stores/memstore"
)

const leaseDuration = 15 * time.Second

func record(holder string) resourcelock.LeaderElectionRecord {
	return resourcelock.LeaderElectionRecord{HolderIdentity: holder, LeaseDurationSeconds: int(leaseDuration.Seconds())}
}

// withLeader runs f in virtual time with the locks of two replicas, of which a leads.
func withLeader(t *testing.T, f func(t *testing.T, a, b resourcelock.Interface)) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New("memory", memstore.WithClock(clock.Go()))
		replica := func(identity string) resourcelock.Interface {
			locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = locks.Close(context.Background()) }) // fails if the test let a lease expire
			return kubemw.LeaderLock(locks, "operator", identity)
		}
		a, b := replica("a"), replica("b")
		wantLeader(t, a, "")
		if err := a.Create(t.Context(), record("a")); err != nil {
			t.Fatal(err)
		}
		a.RecordEvent("became leader")
		f(t, a, b)
	})
}

// wantLeader checks the leader that lock reports. An empty name means that there is none.
func wantLeader(t *testing.T, lock resourcelock.Interface, want string) {
	t.Helper()
	got, _, err := lock.Get(t.Context())
	if want == "" && apierrors.IsNotFound(err) {
		return
	}
	if err != nil || got.HolderIdentity != want {
		t.Fatalf("Get on %s = %+v, %v; want the leader %q", lock.Identity(), got, err, want)
	}
}

func TestUpdateRenewsAndReleases(t *testing.T) {
	withLeader(t, func(t *testing.T, a, b resourcelock.Interface) {
		for range 4 {
			time.Sleep(leaseDuration / 2)
			if err := a.Update(t.Context(), record("a")); err != nil {
				t.Fatal(err)
			}
		}
		wantLeader(t, a, "a")
		wantLeader(t, b, "a")
		if err := b.Create(t.Context(), record("b")); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("Create while another replica leads = %v, want ErrHeld", err)
		}
		if err := a.Update(t.Context(), record("")); err != nil {
			t.Fatal(err)
		}
		wantLeader(t, b, "")
	})
}

func TestGetFailsUntilAnExpiredLeaderStepsDown(t *testing.T) {
	withLeader(t, func(t *testing.T, a, b resourcelock.Interface) {
		time.Sleep(2 * leaseDuration)
		wantLeader(t, b, "")
		if _, _, err := a.Get(t.Context()); !errors.Is(err, quorum.ErrLost) {
			t.Fatalf("Get after the lease expired = %v, want ErrLost", err)
		}
		a.RecordEvent("stopped leading")
		wantLeader(t, a, "")
	})
}
