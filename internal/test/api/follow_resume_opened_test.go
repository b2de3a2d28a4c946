package api_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// leaseOfTheNewSet opens the change. It returns a client that has not noticed that, and a marshaled lease on "k".
func (r rollout) leaseOfTheNewSet(options ...quorum.Option) (behind *quorum.Locker, data []byte) {
	r.t.Helper()
	r.allowHandovers()
	r.advance(0, quorum.ChangeJoined)
	behind = r.client()
	r.advance(0, quorum.ChangeOpened)
	data, err := must(r.t, r.client(), "k", options...).Marshal()
	if err != nil {
		r.t.Fatal(err)
	}
	return behind, data
}

// The lease has no votes in the removed stores, so a quorum of the joint set would deny that it is held.
func TestLeaseOfTheNewSetIsResumedByAClientThatIsBehind(t *testing.T) {
	for name, c := range map[string]struct {
		old, new layout
		options  []quorum.Option
	}{
		"all replaced":   {threeStores, otherStores, nil},
		"five to three":  {layout{stores: []int{0, 1, 2, 3, 4}}, otherStores, nil},
		"to nested sets": {threeStores, layout{stores: []int{3, 4, 5, 6, 7, 8}, zones: true}, nil},
		"shared":         {threeStores, otherStores, []quorum.Option{quorum.Shared()}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 9, func(t *testing.T, b *bed) {
				r := rollout{b, c.old, c.new}
				behind, data := r.leaseOfTheNewSet(c.options...)
				lease, err := behind.Resume(t.Context(), data)
				if err != nil {
					t.Fatal(err)
				}
				r.advance(time.Minute, quorum.ChangeDone)
				if failed := b.eventsOf(quorum.EventFailed); len(failed) != 0 {
					t.Errorf("the failure events are %v, want none", failed)
				}
				if _, err := r.client().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) || lease.Err() != nil {
					t.Errorf("TryAcquire = %v, want ErrHeld; the resumed lease has the error %v", err, lease.Err())
				}
			})
		})
	}
}

// Lock values use the client's set. If Resume did not let the client catch up, SetValue would wait for the hung stores.
func TestClientThatIsBehindUsesALeaseOfTheNewSetWhileTheRemovedStoresHang(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		behind, data := r.leaseOfTheNewSet()
		b.hang(r.old.stores...)
		defer b.heal(r.old.stores...)
		start := time.Now()
		lease, err := behind.Resume(t.Context(), data)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(lease.SetValue(t.Context(), "v"), lease.Release(t.Context())); err != nil {
			t.Fatal(err)
		}
		within(t, "Resume, SetValue and Release", time.Since(start), 0, 2*time.Second)
		if got, err := must(t, b.lockerFor(r.new), "k").Value(t.Context()); got != "v" || err != nil {
			t.Errorf("Value = %q, %v", got, err)
		}
	})
}

func TestRemovedStoresCannotDenyALeaseWhileTheNewOnesHang(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		behind, data := r.leaseOfTheNewSet()
		b.hang(r.new.stores...)
		if _, err := behind.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Resume = %v, want ErrNoQuorum", err)
		}
		b.heal(r.new.stores...)
		if _, err := behind.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

// One of the new stores has missed the stage, and rejects the new set. That is no denial of the lease.
func TestRemovedStoresCannotDenyALeaseWhileTheNewOnesAreUndecided(t *testing.T) {
	const hung, missedStage = 4, 5
	zones := layout{stores: []int{3, 4, 5, 6, 7, 8}, zones: true}
	for name, c := range map[string]struct {
		new     layout
		timeout time.Duration
		want    error
	}{
		"outage":                  {otherStores, time.Minute, quorum.ErrNoQuorum},
		"deadline":                {otherStores, 10 * time.Millisecond, context.DeadlineExceeded},
		"outage in nested sets":   {zones, time.Minute, quorum.ErrNoQuorum},
		"deadline in nested sets": {zones, 10 * time.Millisecond, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 9, func(t *testing.T, b *bed) {
				b.allowHandovers()
				operator, receiver := rollout{b.view(), threeStores, c.new}, rollout{b.view(), threeStores, c.new}
				receiver.allowHandovers()
				operator.advance(0, quorum.ChangeJoined)
				behind := receiver.client()
				all := slices.Concat(threeStores.stores, c.new.stores)
				operator.inject(onVerb(storetest.VerbServe, storetest.Fail(nil)), missedStage)
				receiver.inject(onVerb(storetest.VerbServes, storetest.Fail(nil)), all...) // it stays behind
				operator.change(quorum.ChangeOpened)
				data, err := must(t, b.lockerFor(c.new), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				receiver.heal(all...)
				receiver.hang(hung)
				defer receiver.heal(hung)
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				if _, err := behind.Resume(ctx, data); !errors.Is(err, c.want) || errors.Is(err, quorum.ErrNotHeld) {
					t.Errorf("Resume = %v, want %v", err, c.want)
				}
			})
		})
	}
}

// The deadline coincides with the denial, so it often passes between the two attempts.
func TestResumeThatEndsBetweenTheSetsReportsOneFailure(t *testing.T) {
	const roundTrip = 4 * time.Millisecond
	for range 30 {
		inBubble(t, 6, func(t *testing.T, b *bed) {
			receiver := rollout{b.view(), threeStores, otherStores}
			operator := rollout{b, threeStores, otherStores}
			receiver.allowHandovers()
			operator.allowHandovers()
			operator.advance(0, quorum.ChangeJoined)
			behind := receiver.client()
			for _, s := range receiver.spoil {
				stayBehind := onVerb(storetest.VerbServes, storetest.Fail(nil))
				s.Set(stayBehind, onVerb(storetest.VerbExtend, storetest.Latency(roundTrip)))
			}
			operator.advance(0, quorum.ChangeOpened)
			data, err := must(t, operator.client(), "k").Marshal()
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), roundTrip)
			defer cancel()
			_, err = behind.Resume(ctx, data)
			receiver.settle()
			if failed := receiver.eventsOf(quorum.EventFailed); !errors.Is(err, context.DeadlineExceeded) || len(failed) != 1 {
				t.Fatalf("Resume = %v with the failure events %v, want a timeout and one event", err, failed)
			}
		})
	}
}

func TestClientThatIsBehindRejectsAReleasedLeaseOfTheNewSet(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		behind, data := r.leaseOfTheNewSet()
		lease, err := r.client().Resume(t.Context(), data)
		if err == nil {
			err = lease.Release(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		b.checkNotResumed(behind, data)
	})
}

// The lease has the fingerprint of the new set, which the stores do not serve yet.
func TestExpiredLeaseFromBeforeAChangeIsRejectedWhileThatChangeIsReversed(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeJoined} {
		t.Run(stage.String(), func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				b.allowHandovers()
				r := rollout{b, threeStores, layout{stores: []int{0, 1, 2, 3, 4}}}
				data, err := must(t, b.lockerFor(r.old), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				r.advance(0, quorum.ChangeDone)
				reversal := rollout{b, r.new, r.old}
				reversal.advance(0, stage)
				b.checkNotResumed(reversal.client(), data)
			})
		})
	}
}

// checkNotResumed expects Resume to return ErrNotHeld, and to report it once.
func (b *bed) checkNotResumed(l *quorum.Locker, data []byte) {
	b.t.Helper()
	if _, err := l.Resume(b.t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
		b.t.Errorf("Resume = %v, want ErrNotHeld", err)
	}
	b.settle()
	if failed := b.eventsOf(quorum.EventFailed); len(failed) != 1 || !errors.Is(failed[0].Err, quorum.ErrNotHeld) {
		b.t.Errorf("the failure events are %v, want one with ErrNotHeld", failed)
	}
}
