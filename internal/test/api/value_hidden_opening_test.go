package api_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// missesSet is a link that loses every request to serve a set.
type missesSet struct {
	*memstore.Store
	set quorum.Fingerprint
}

func (s *missesSet) Serve(ctx context.Context, r quorum.Request, old, sets []quorum.Fingerprint) error {
	if slices.Contains(sets, s.set) {
		return errors.New("unavailable")
	}
	return s.Store.Serve(ctx, r, old, sets)
}

// Only two new stores enter ChangeOpened and acknowledge a write. One loses its data while the other is
// down, so no responding store shows the stage. The value may be lost, but the loss must be reported.
func TestLossOfAValueIsReportedIfTheOpeningIsHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 6, quorum.Consensus(), memstore.Forgetful())
		defer b.settle()
		r := rollout{b, threeStores, otherStores}
		if err := b.lockerFor(r.old).Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.advance(time.Second, quorum.ChangeJoining)
		joint, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(context.Background())
		write := func(l *quorum.Locker, text string) {
			t.Helper()
			if err := l.Do(t.Context(), "k", func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, text) }); err != nil {
				t.Fatal(err)
			}
			b.settle()
		}
		write(joint, "old")

		operator := b.view()
		newSet := fingerprintOf(mustCombine(t, quorum.Consensus(), b.members()[3:]...), 15*time.Second)
		for _, i := range []int{0, 1, 2, 5} {
			operator.spoil[i].Replace(&missesSet{b.memory[i], newSet})
		}
		if report, err := (rollout{operator, r.old, r.new}).attempt(quorum.ChangeOpened, time.Minute); report == nil || report.Stage != quorum.ChangeOpened {
			t.Fatalf("Change = %+v, %v", report, err)
		}
		writer := operator.lockerFor(r.new)
		write(writer, "new")
		_ = writer.Close(t.Context())

		b.memory[3].Restart(false)
		b.down(4)
		for range 60 {
			_, _ = joint.Value(t.Context(), "other")
			time.Sleep(time.Second)
		}
		got, err := must(t, joint, "k").Value(t.Context())
		advice := b.eventsOf(quorum.EventAdvice)
		if err == nil && got != "new" && len(advice) == 0 {
			t.Errorf("the next holder read %q instead of the last successful write, and no loss was reported", got)
		}
	})
}
