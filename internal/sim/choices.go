package sim

import (
	"math/bits"
	"math/rand/v2"
)

// Topic is a category of choices. [Seeded] uses a separate random stream for each, so that an
// additional message does not change the clients' behavior.
type Topic uint8

// The categories of random choices.
const (
	OfPlan    Topic = iota // which faults occur
	OfTie                  // which of two events at one instant comes first
	OfNetwork              // how long a message takes, and whether it arrives
	OfWork                 // what clients do
	OfClock                // how clocks differ
	OfConfig               // the simulation's configuration
	OfPause                // when clients pause briefly
	topics
)

// Choices makes every random decision of a run.
type Choices interface {
	// Choose returns a number in [0, n); n must be positive. Zero always selects the fault-free
	// outcome: normal delay, no loss, and events in order.
	Choose(topic Topic, n uint64) uint64
}

// Seeded returns random choices that depend only on the seed.
func Seeded(seed uint64) Choices {
	s := &seeded{}
	for t := range s.streams {
		s.streams[t].Seed(seed, uint64(t)+1)
	}
	return s
}

type seeded struct{ streams [topics]rand.PCG }

func (s *seeded) Choose(topic Topic, n uint64) uint64 {
	hi, _ := bits.Mul64(s.streams[topic].Uint64(), n)
	return hi
}

// Calm returns choices that are always zero.
func Calm() Choices { return zeroChoices{} }

type zeroChoices struct{}

func (zeroChoices) Choose(Topic, uint64) uint64 { return 0 }
