// Package soak sets the size of tests that find more the longer they run, such as randomized
// tests and exhaustive searches. `make soak` runs them at full size.
package soak

import "os"

// Both are read before any test can change the environment.
var whole, brief = os.Getenv("QUORUM_SOAK") == "1", os.Getenv("QUORUM_SOAK") == "0"

// Pick returns short, or long if QUORUM_SOAK=1 is set, as `make soak` does.
func Pick[T any](short, long T) T {
	if whole {
		return long
	}
	return short
}

// Brief returns a third of n if QUORUM_SOAK=0 is set, as `make test` does, and n otherwise.
func Brief(n int) int {
	if brief {
		return n / 3
	}
	return n
}

// OneOf returns the cases to run in one row of a grid: all of them under `make soak`, and otherwise
// one. Consecutive rows get consecutive cases, and [Seed] shifts the selection. With the default
// seed, row 0 gets the first case.
func OneOf[T any](row int, cases ...T) []T {
	n := uint64(len(cases))
	i := (Seed(1)%n + n - 1 + uint64(row)) % n
	return Pick(cases[i:i+1], cases)
}
