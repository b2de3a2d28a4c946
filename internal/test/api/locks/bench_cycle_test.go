//go:build unix

package locks_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// BenchmarkCycle measures the client CPU time of an Acquire and a Release, with many goroutines
// that each lock a separate key. The stores grant every request.
func BenchmarkCycle(b *testing.B) {
	for _, n := range []int{3, 5} {
		for _, order := range []quorum.Order{quorum.InOrder, quorum.FirstThenRest, quorum.AllAtOnce, quorum.QuorumAtOnce} {
			for _, workers := range []int{1, 128, 1024} {
				b.Run(fmt.Sprintf("N=%d/%s/%d goroutines", n, order, workers), func(b *testing.B) { benchmarkCycle(b, n, order, workers) })
			}
		}
	}
}

func benchmarkCycle(b *testing.B, n int, order quorum.Order, workers int) {
	var members []quorum.Store
	for i := range n {
		s := &echo{GrantAll: testbed.GrantAll{ID: fmt.Sprint("m", i)}, calls: make(chan chan struct{}, 1<<16)}
		go s.serve()
		b.Cleanup(func() { close(s.calls) })
		members = append(members, s)
	}
	set := testbed.MustCombine(b, quorum.Consensus(), members...)
	l, err := quorum.New(set, quorum.AskOrder(order), quorum.CallLimit(10*time.Second)) // even if the machine is busy
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = l.Close(context.Background()) })
	b.ReportAllocs()
	b.ResetTimer()
	began := cpuTime()
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for key := fmt.Sprint("key ", w); left.Add(-1) >= 0; {
				lease, err := l.Acquire(context.Background(), key)
				if err == nil {
					err = lease.Release(context.Background())
				}
				if err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
	b.ReportMetric(float64((cpuTime()-began).Microseconds())/float64(b.N), "cpu-µs/op")
}

func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// echo responds from another goroutine, like a network client.
type echo struct {
	testbed.GrantAll
	calls chan chan struct{}
}

var replies = sync.Pool{New: func() any { return make(chan struct{}, 1) }}

func (e *echo) serve() {
	for c := range e.calls {
		runtime.Gosched()
		c <- struct{}{}
		for more := true; more; {
			select {
			case c, ok := <-e.calls:
				if !ok {
					return
				}
				c <- struct{}{}
			default:
				more = false
			}
		}
	}
}

func (e *echo) call() {
	c := replies.Get().(chan struct{})
	e.calls <- c
	<-c
	replies.Put(c)
}

func (e *echo) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	e.call()
	return e.GrantAll.Acquire(ctx, r)
}

func (e *echo) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	e.call()
	return e.GrantAll.Extend(ctx, r)
}

func (e *echo) Release(context.Context, quorum.Request) error { e.call(); return nil }
