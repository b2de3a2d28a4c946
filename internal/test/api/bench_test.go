package api_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// BenchmarkAcquireRelease measures the protocol overhead, using stores that respond immediately.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, n := range []int{1, 3, 5} {
		b.Run(fmt.Sprintf("stores=%d", n), func(b *testing.B) { acquireRelease(b, locker(b, n)) })
	}
}

// BenchmarkObserver measures the overhead of events, which is zero without an observer.
func BenchmarkObserver(b *testing.B) {
	for name, options := range map[string][]quorum.Option{"off": nil, "on": {quorum.Observe(func(quorum.Event) {})}} {
		b.Run(name, func(b *testing.B) { acquireRelease(b, locker(b, 3, options...)) })
	}
}

func locker(tb testing.TB, n int, options ...quorum.Option) *quorum.Locker {
	tb.Helper()
	var members []quorum.Store
	for i := range n {
		members = append(members, memstore.New(fmt.Sprint("m", i)))
	}
	set := mustCombine(tb, quorum.Consensus(), members...)
	l, err := quorum.New(set, options...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = l.Close(tb.Context()) })
	return l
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
	l := locker(b, 3)
	b.ReportAllocs()
	for b.Loop() {
		if err := l.Do(b.Context(), "k", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
			b.Fatal(err)
		}
	}
}
