package contract

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

const (
	ms  = time.Millisecond
	sec = time.Second
	rtt = 20 * ms // of the caller, unless a column changes it
)

// world is three memstores, the caller's process, and a contender's process without latency.
type world struct {
	t        *testing.T
	row      *row
	offset   time.Duration // see offsets
	ctx      context.Context
	servers  []quorum.Store
	me, them *process
	calls    []*call
	problems []string
}

type process struct {
	*quorum.Locker
	links  []*storetest.Spoiled
	mu     sync.Mutex
	events []quorum.Event
}

func (w *world) process(roundTrip time.Duration, o ...quorum.Option) *process {
	p := &process{}
	p.Locker, p.links = storetest.NewProcess(w.t, w.servers, append(o, quorum.Observe(func(e quorum.Event) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.events = append(p.events, e)
	}))...)
	p.delay(roundTrip)
	return p
}

func (p *process) set(rules ...storetest.Rule) {
	for _, l := range p.links {
		l.Set(rules...)
	}
}

func latency(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

func (p *process) delay(d time.Duration) {
	if p.set(); d > 0 {
		p.set(latency(d))
	}
}
func (p *process) hang() { p.set(storetest.Always(storetest.Hang())) }
func (p *process) refuse() {
	p.set(storetest.Always(storetest.Latency(ms), storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))))
}

// seen returns the events of a kind.
func (p *process) seen(kind quorum.EventKind) []quorum.Event {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.events), func(e quorum.Event) bool { return e.Kind != kind })
}

type giveUp struct{}

func (w *world) failf(format string, a ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, a...), "\n", " | ")
	w.problems = append(w.problems, text[:min(len(text), 260)])
}
func (w *world) fatalf(format string, a ...any) { w.failf(format, a...); panic(giveUp{}) }

// block makes the contender hold what the row needs.
func (w *world) block(more ...quorum.Option) (release func()) {
	o := append([]quorum.Option{quorum.Label("contender-7"), quorum.Wait(sec)}, more...)
	if w.row.name == "Tick" {
		o = append(o, quorum.LabelTick(tickAt.Format(time.RFC3339Nano)))
	}
	var held []interface{ Release(context.Context) error }
	for _, key := range w.row.busy {
		var h interface{ Release(context.Context) error }
		var err error
		if w.row.slots > 0 {
			s, _ := w.them.Slots(w.row.key, w.row.slots)
			h, err = s.Acquire(w.ctx, o...)
		} else {
			h, err = w.them.Acquire(w.ctx, key, o...)
		}
		if err != nil {
			w.t.Fatal("the contender: ", err)
		}
		held = append(held, h)
	}
	return func() {
		for _, h := range held {
			_ = h.Release(w.ctx)
		}
	}
}

// held returns the row's keys that have a holder or a waiter.
func (w *world) held() (keys []string) {
	for _, key := range w.row.keys() {
		if u, _ := w.them.Lookup(w.ctx, key); len(u.Holders) > 0 || u.Waiting > 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

func (w *world) wantNothingHeld() {
	time.Sleep(300 * ms) // for a rollback in the background
	if keys := w.held(); len(keys) > 0 {
		w.failf("still held: %v", keys)
	}
}

// call is one call of a row, in its own goroutine.
type call struct {
	w                     *world
	entered, done         chan struct{}
	began, gotAt, endedAt time.Time
	ctx                   context.Context
	lease                 *quorum.Lease
	err                   error
}

func quick(context.Context, *quorum.Lease) error { return nil }
func untilCanceled(ctx context.Context, _ *quorum.Lease) error {
	<-ctx.Done()
	return nil
}

// untilEnd ignores its context, and works until the cell is over.
func (w *world) untilEnd(context.Context, *quorum.Lease) error { <-w.ctx.Done(); return nil }

func (w *world) start(ctx context.Context, fn work, a args) *call {
	return w.startOn(w.me, w.row, ctx, fn, a)
}

type testPanic struct{}

func (w *world) startOn(p *process, r *row, ctx context.Context, fn work, a args) *call {
	c := &call{w: w, entered: make(chan struct{}), done: make(chan struct{}), began: time.Now()}
	w.calls = append(w.calls, c)
	go func() {
		defer func() {
			if v := recover(); v != nil && v != (testPanic{}) {
				panic(v)
			}
			c.endedAt = time.Now()
			close(c.done)
		}()
		c.err = r.run(ctx, p.Locker, func(ctx context.Context, lease *quorum.Lease) error {
			c.ctx, c.lease, c.gotAt = ctx, lease, time.Now()
			close(c.entered)
			return fn(ctx, lease)
		}, a)
	}()
	return c
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// running waits until the work has begun.
func (c *call) running() *call {
	select {
	case <-c.entered:
	case <-c.done:
	case <-time.After(3 * time.Minute):
	}
	switch {
	case closed(c.entered):
	case closed(c.done):
		c.w.fatalf("gave up after %v: %v", c.endedAt.Sub(c.began), c.err)
	default:
		c.w.fatalf("no lock after 3 minutes")
	}
	return c
}

// live is running, and requires that the work's context is not canceled yet.
func (c *call) live() *call {
	if c.running().ctx.Err() != nil {
		c.w.fatalf("the work's context is canceled from the start: %v", context.Cause(c.ctx))
	}
	return c
}

func (c *call) returned() *call {
	select {
	case <-c.done:
	case <-time.After(3 * time.Minute):
		c.w.fatalf("still blocked after 3 minutes")
	}
	return c
}

// lasted returns how long the work's context stayed live.
func (c *call) lasted() time.Duration {
	select {
	case <-c.live().ctx.Done():
	case <-time.After(3 * time.Minute):
	}
	return time.Since(c.gotAt)
}

func (c *call) by(limit time.Time, slack time.Duration) *call {
	if late := c.returned().endedAt.Sub(limit); late > slack {
		c.w.failf("returned %v late", late.Round(ms))
	}
	return c
}

func runCell(t *testing.T, r *row, col column, offset time.Duration) (problems []string) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		w := &world{t: t, row: r, offset: offset, ctx: ctx, servers: storetest.Servers(3)}
		w.them, w.me = w.process(0), w.process(rtt)
		defer func() {
			if v := recover(); v != nil && v != (giveUp{}) {
				panic(v)
			}
			problems = w.problems
			cancel()
			w.me.delay(0)
			_ = w.me.Close(context.Background())
			for _, c := range w.calls {
				<-c.done
			}
			time.Sleep(10 * sec)
		}()
		col.check(w)
	})
	return problems
}
