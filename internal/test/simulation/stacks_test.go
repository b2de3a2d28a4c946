package simulation

import "runtime"

// enlargeStacks makes new goroutines start with a stack that suffices for a store request. Growing
// the stacks of short-lived goroutines would otherwise take a fifth of the CPU time. The runtime
// derives the initial size from the average stack, so a few large, idle stacks raise it.
func enlargeStacks() {
	for range 128 {
		go func() { // never exits
			var ballast [12 << 10]byte
			blockWith(&ballast[0])
		}()
	}
	runtime.Gosched()
	runtime.GC()
}

//go:noinline
func blockWith(*byte) { select {} }
