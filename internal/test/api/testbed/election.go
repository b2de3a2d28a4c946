package testbed

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// election runs candidates in separate simulated processes, and measures the time without a leader.
type election struct {
	t       *testing.T
	servers []quorum.Store
	Running sync.WaitGroup

	mu        sync.Mutex
	leader    *Candidate
	terms     int
	idle      time.Duration
	idleSince time.Time
}

type Candidate struct {
	Locks   *quorum.Locker
	network []*storetest.Spoiled
	Stop    context.CancelFunc
}

func NewElection(t *testing.T) *election {
	e := &election{t: t, servers: storetest.Servers(3), idleSince: time.Now()}
	t.Cleanup(e.Running.Wait)
	return e
}

func (e *election) Connect() *Candidate {
	c := &Candidate{}
	c.Locks, c.network = storetest.NewProcess(e.t, e.servers, quorum.Observe(func(quorum.Event) {}))
	c.Inject(storetest.Latency(time.Millisecond))
	return c
}

func (e *election) Stand(options ...quorum.Option) *Candidate {
	c := e.Connect()
	var ctx context.Context
	ctx, c.Stop = context.WithCancel(e.t.Context())
	e.Running.Go(func() {
		_ = c.Locks.Elect(ctx, "k", func(ctx context.Context, _ *quorum.Lease) error {
			e.setLeader(c)
			<-ctx.Done()
			e.setLeader(nil)
			return nil
		}, options...)
	})
	return c
}

func (e *election) setLeader(c *Candidate) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c != nil && e.leader != nil {
		e.t.Error("two leaders run at the same time")
	}
	if c != nil {
		e.terms++
		e.idle += time.Since(e.idleSince)
	}
	e.leader, e.idleSince = c, time.Now()
}

func (e *election) Leads(c *Candidate) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leader == c
}

func (e *election) Measure() (idle time.Duration, terms int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leader == nil {
		return e.idle + time.Since(e.idleSince), e.terms
	}
	return e.idle, e.terms
}

func (c *Candidate) Inject(fault storetest.Fault) {
	for _, link := range c.network {
		link.Set(storetest.Always(fault))
	}
}
