package api_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

// pausingClock simulates a process pause of one second just before one reading of the clock.
type pausingClock struct {
	jumpingClock
	readings atomic.Int32 // until the pause
}

func (c *pausingClock) Now() clock.Instant {
	if c.readings.Add(-1) == 0 {
		c.jump(time.Second)
	}
	return c.jumpingClock.Now()
}

// Close releases the votes of a lease that MaxHold or Heartbeat has ended, so such a lease must not be
// handed over.
func TestCloseDoesNotReleaseALeaseThatWasMarshaledAtItsDeadline(t *testing.T) {
	for name, limit := range map[string]quorum.Option{"MaxHold": quorum.MaxHold(time.Second), "Heartbeat": quorum.Heartbeat(time.Second)} {
		for reading := range int32(6) {
			t.Run(fmt.Sprintf("%s/pause before reading %d", name, reading+1), func(t *testing.T) {
				inBubble(t, 3, func(t *testing.T, b *bed) {
					defer b.settle()
					b.allowHandovers()
					pausing := &pausingClock{jumpingClock: jumpingClock{start: time.Now()}}
					sender := b.lockerOf(mustCombine(t, quorum.Consensus(), b.members()...), quorum.WithClock(pausing))
					receiver := b.lockerOf(mustCombine(t, quorum.Consensus(), b.members()...))
					first := must(t, sender, "k", limit)
					b.settle()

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
					if contender, err := b.locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("TryAcquire = token %d, %v, want ErrHeld; the resumed lease has token %d and error %v",
							contender.Token(), err, resumed.Token(), resumed.Err())
					}
				})
			})
		}
	}
}
