package sim

import "fmt"

// RunSeed runs the simulation that a seed generates. It keeps the nonzero fields of base.
func RunSeed(seed uint64, base Config) *Report {
	r := Run(Random(base, Seeded(seed)), Seeded(seed))
	r.Seed = seed
	return r
}

// Replay returns the command that repeats the run of a seed.
func Replay(seed uint64) string { return fmt.Sprintf("quorum sim --seed %d --trace", seed) }

// Replayed replays recorded choices in order, and returns zero after the last one.
func Replayed(list []uint64) Choices { return &replayed{list} }

type replayed struct{ rest []uint64 }

func (l *replayed) Choose(_ Topic, n uint64) uint64 {
	if len(l.rest) == 0 {
		return 0
	}
	x := l.rest[0]
	l.rest = l.rest[1:]
	return min(x, n-1)
}

// Recorder records the choices of another source, for [Replayed].
type Recorder struct {
	From Choices
	List []uint64
}

// Choose implements [Choices].
func (r *Recorder) Choose(topic Topic, n uint64) uint64 {
	x := r.From.Choose(topic, n)
	r.List = append(r.List, x)
	return x
}
