package locks_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// BenchmarkAcquireRelease measures the protocol overhead, using stores that respond immediately.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, n := range []int{1, 3, 5} {
		b.Run(fmt.Sprintf("stores=%d", n), func(b *testing.B) { acquireRelease(b, testbed.MemoryLocker(b, n)) })
	}
}

// BenchmarkObserver measures the overhead of events, which is zero without an observer.
func BenchmarkObserver(b *testing.B) {
	for name, options := range map[string][]quorum.Option{"off": nil, "on": {quorum.Observe(func(quorum.Event) {})}} {
		b.Run(name, func(b *testing.B) { acquireRelease(b, testbed.MemoryLocker(b, 3, options...)) })
	}
}

func acquireRelease(b *testing.B, l *quorum.Locker) {
	b.ReportAllocs()
	for b.Loop() {
		lease, err := l.Acquire(b.Context(), "k")
		if err != nil {
			b.Fatal(err)
		}
		if err := lease.Release(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkDo measures the same as BenchmarkAcquireRelease for a function that runs under the lock.
func BenchmarkDo(b *testing.B) {
	l := testbed.MemoryLocker(b, 3)
	b.ReportAllocs()
	for b.Loop() {
		if err := l.Do(b.Context(), "k", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
			b.Fatal(err)
		}
	}
}
