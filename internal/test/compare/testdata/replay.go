package main

import (
	cryptorand "crypto/rand"
	"math/rand/v2"
	"runtime"
)

// This file compiles only with the overlay of internal/test/simulation/replay.
func init() {
	startReplay = func(seed uint64) {
		const disorder = 0 // ordinary workloads get Go's ordinary scheduling
		runtime.StartReplay(seed, disorder)
		cryptorand.Reader = replayedBytes{}
	}
}

// replayedBytes makes owner IDs depend on the seed, as the overlay does for package math/rand/v2.
type replayedBytes struct{}

func (replayedBytes) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(rand.Uint32())
	}
	return len(p), nil
}
