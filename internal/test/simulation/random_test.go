package simulation

import (
	"sync/atomic"
	"time"
)

// random is a SplitMix64 stream that is safe for concurrent use. Each actor has its own, so that
// the scheduling of one actor rarely changes the decisions of another.
type random struct{ state atomic.Uint64 }

func newRandom(seed uint64) *random {
	r := new(random)
	r.state.Store(seed)
	r.state.Store(r.next())
	return r
}

func (r *random) next() uint64 {
	z := r.state.Add(0x9e3779b97f4a7c15)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func (r *random) fork() *random    { return newRandom(r.next()) }
func (r *random) intN(n int) int   { return int(r.next() % uint64(n)) }
func (r *random) oneIn(n int) bool { return r.intN(n) == 0 }

// upTo returns a whole number of microseconds from 0 to limit.
func (r *random) upTo(limit time.Duration) time.Duration {
	return time.Duration(r.next()%uint64(limit/time.Microsecond+1)) * time.Microsecond
}

func pick[T any](r *random, from ...T) T { return from[r.intN(len(from))] }
