package locks_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestHandover(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		clusterWide(t, b)
		here, there := b.Locker(), b.Locker()
		for _, options := range [][]quorum.Option{nil, {quorum.Shared()}} {
			old := b.Take(here, "k", options...)
			data, err := old.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			if !errors.Is(old.Err(), quorum.ErrReleased) || context.Cause(old.Context()) != quorum.ErrReleased {
				t.Errorf("the old lease is %v, want released", old.Err())
			}
			if err := old.Release(t.Context()); err != nil {
				t.Errorf("Release after Marshal: %v", err)
			}
			if _, err := old.Marshal(); !errors.Is(err, quorum.ErrReleased) {
				t.Errorf("second Marshal = %v, want ErrReleased", err)
			}
			time.Sleep(5 * time.Second)
			lease, err := there.Resume(t.Context(), data)
			if err != nil {
				t.Fatal(err)
			}
			if lease.Token() != old.Token() || lease.Mode() != old.Mode() || lease.Key() != "k" {
				t.Errorf("resumed %q as %s with token %d, want as %s with %d", lease.Key(), lease.Mode(), lease.Token(), old.Mode(), old.Token())
			}
			time.Sleep(time.Minute) // it is renewed
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
			b.CheckEmpty("k")
			if _, err := there.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
				t.Errorf("resumed after the release: %v, want ErrNotHeld", err)
			}
		}
	})
}

func TestResumeNeedsAQuorum(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		clusterWide(t, b)
		locks := b.Locker()
		data, err := b.Take(locks, "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range b.Spoil[:2] {
			s.Set(storetest.Always(storetest.Fail(nil)))
		}
		if _, err := locks.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("resumed with one store: %v, want ErrNoQuorum", err)
		}
		for _, s := range b.Spoil[:2] {
			s.Set()
		}
		if _, err := locks.Resume(t.Context(), data); err != nil {
			t.Errorf("Resume after the stores recovered: %v", err)
		}
		for _, bad := range []string{"", "{}", `{"Version":2}`, strings.Replace(string(data), `"Owner":"`, `"Owner":"x`, 1)} {
			if _, err := locks.Resume(t.Context(), []byte(bad)); !errors.Is(err, quorum.ErrInvalidOption) {
				t.Errorf("resumed %q: %v, want ErrInvalidOption", bad, err)
			}
		}
		other := b.Locker(quorum.MaxTTL(2 * time.Minute))
		if _, err := other.Resume(t.Context(), data); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("resumed by another set: %v, want ErrMismatch", err)
		}
	})
}

// Resume rejects corrupted data, but accepts the format without a checksum.
func TestResumeRejectsCorruptedData(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		clusterWide(t, b)
		l := b.Locker()
		data, err := testbed.Must(t, l, "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		changed := regexp.MustCompile(`"Token":1?`).ReplaceAll(data, []byte(`"Token":7`))
		if _, err := l.Resume(t.Context(), changed); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s resumed: %v, want ErrInvalidOption", changed, err)
		}
		if _, err := l.Resume(t.Context(), regexp.MustCompile(`,"Sum":\d+`).ReplaceAll(data, nil)); err != nil {
			t.Errorf("Resume of data without a checksum: %v", err)
		}
	})
}

// The context of a lease is made when it is first requested, which must not race.
func TestLeaseContextDoesNotRaceWithMarshal(t *testing.T) {
	l, err := quorum.New(testbed.FileLike(memstore.New("a", memstore.Forgetful())))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(t.Context()) }()
	for i := range 50 {
		lease := testbed.Must(t, l, fmt.Sprint("k", i))
		var asks sync.WaitGroup
		asks.Go(func() { <-lease.Context().Done() })
		if _, err := lease.Marshal(); err != nil {
			t.Fatal(err)
		}
		asks.Wait()
	}
}

// pausingClock simulates a process pause of one second just before one reading of the clock.
type pausingClock struct {
	testbed.JumpingClock
	readings atomic.Int32 // until the pause
}

func (c *pausingClock) Now() clock.Instant {
	if c.readings.Add(-1) == 0 {
		c.Jump(time.Second)
	}
	return c.JumpingClock.Now()
}

// Close releases the votes of a lease that MaxHold or Heartbeat has ended, so such a lease must not be
// handed over.
func TestCloseDoesNotReleaseALeaseThatWasMarshaledAtItsDeadline(t *testing.T) {
	for name, limit := range map[string]quorum.Option{"MaxHold": quorum.MaxHold(time.Second), "Heartbeat": quorum.Heartbeat(time.Second)} {
		for reading := range int32(6) {
			t.Run(fmt.Sprintf("%s/pause before reading %d", name, reading+1), func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					defer b.Settle()
					b.AllowHandovers()
					pausing := &pausingClock{JumpingClock: testbed.JumpingClock{Start: time.Now()}}
					sender := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Members()...), quorum.WithClock(pausing))
					receiver := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Members()...))
					first := testbed.Must(t, sender, "k", limit)
					b.Settle()

					pausing.readings.Store(reading + 1)
					data, err := first.Marshal()
					if errors.Is(err, quorum.ErrLost) {
						return
					} else if err != nil {
						t.Fatal(err)
					}
					resumed, err := receiver.Resume(t.Context(), data)
					if err != nil {
						t.Fatal(err)
					}
					if err := sender.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
					if contender, err := b.Locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("TryAcquire = token %d, %v, want ErrHeld; the resumed lease has token %d and error %v",
							contender.Token(), err, resumed.Token(), resumed.Err())
					}
				})
			})
		}
	}
}

// Both holders have the same token, so the stores cannot fence off the first one.
func TestWriteBeforeMarshalDoesNotReplaceAWriteAfterResume(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		b.AllowHandovers()
		slow := b.View()
		first := testbed.Must(t, slow.LockerFor(testbed.ThreeStores), "k")
		slow.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Latency(200*time.Millisecond)), 0, 1, 2)
		var write sync.WaitGroup
		write.Go(func() { _ = first.SetValue(t.Context(), "old") })
		synctest.Wait()
		data, err := first.Marshal()
		if err != nil {
			t.Fatal(err)
		}

		second, err := b.LockerFor(testbed.ThreeStores).Resume(t.Context(), data, quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}
		if err := second.SetValue(t.Context(), "new"); err != nil {
			t.Fatal(err)
		}
		write.Wait()
		if got, err := second.Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the holder read %q, %v, want its own write", got, err)
		}
	})
}
