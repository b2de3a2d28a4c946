package contract

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/storetest"
)

// read is one way to query the stores. It returns an error unless it finds what newReader has stored.
type read struct {
	name string
	run  func(ctx context.Context, r *reader) error
	// everyStore is why the read may wait for a silent store.
	everyStore string
}

var reads = []read{
	{name: "Check", run: func(ctx context.Context, r *reader) error { return r.Check(ctx) }},
	{name: "Leader", run: func(ctx context.Context, r *reader) error {
		leader, err := r.Leader(ctx, "held")
		return expect(leader == "holder", leader, err)
	}},
	{name: "LeaderOfFreeKey", run: func(ctx context.Context, r *reader) error {
		_, err := r.Leader(ctx, "free")
		return expect(errors.Is(err, quorum.ErrNotHeld), err, nil)
	}},
	{name: "WatchLeader", run: func(ctx context.Context, r *reader) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var first string
		_ = r.WatchLeader(ctx, "held", func(leader string) { first = leader; cancel() })
		return expect(first == "holder", first, nil)
	}},
	{name: "Lookup", run: func(ctx context.Context, r *reader) error {
		usage, err := r.Lookup(ctx, "held")
		return expect(len(usage.Holders) == 1, usage, err)
	}},
	{name: "SlotsLookup", run: func(ctx context.Context, r *reader) error {
		slots, _ := r.Slots("slots", 3)
		usage, err := slots.Lookup(ctx)
		return expect(len(usage.Holders) == 0, usage, err)
	}},
	{name: "List", run: func(ctx context.Context, r *reader) error {
		list, err := r.List(ctx, 0)
		held := func(s *quorum.Status) bool { return s.Key == "held" && s.Verdict == quorum.VerdictHeld }
		return expect(list.Complete && slices.ContainsFunc(list.Names, held), list, err)
	}},
	{name: "Value", run: func(ctx context.Context, r *reader) error {
		value, err := r.Value(ctx, "held")
		return expect(value == "v", value, err)
	}},
	{name: "LeaseValue", run: func(ctx context.Context, r *reader) error {
		value, err := r.lease.Value(ctx)
		return expect(value == "v", value, err)
	}},
	{name: "Ticks", run: func(ctx context.Context, r *reader) error {
		ticks, err := r.Ticks(ctx, "job")
		return expect(slices.Equal(ticks, []string{"t1"}), ticks, err)
	}},
	{name: "RunningTick", run: func(ctx context.Context, r *reader) error {
		at, err := mw.RunningTick(ctx, r.Locker, "held")
		return expect(!at.IsZero(), at, err)
	}},
	{name: "Inspect", everyStore: "it reports the health of each store, as the metrics do through it",
		run: func(ctx context.Context, r *reader) error {
			status, err := r.Inspect(ctx, "held")
			return expect(status.Verdict == quorum.VerdictHeld, status, err)
		}},
	{name: "Used", everyStore: "any one store may be the only evidence of earlier use",
		run: func(ctx context.Context, r *reader) error {
			used, err := r.Used(ctx)
			return expect(len(used) == 0, used, err)
		}},
}

func expect(ok bool, got any, err error) error {
	if err == nil && !ok {
		return fmt.Errorf("got %+v", got)
	}
	return err
}

// reader is a process that holds the key "held", with a value, and has run a job.
type reader struct {
	*process
	lease *quorum.Lease
}

func newReader(w *world) *reader {
	lease, err := w.me.Acquire(w.ctx, "held", quorum.Label("holder"))
	if err == nil {
		err = errors.Join(lease.SetValue(w.ctx, "v"), w.me.Once(w.ctx, "job", "t1", quick))
	}
	if err != nil {
		w.fatalf("%v", err)
	}
	time.Sleep(10*sec + w.offset) // the lease obtains its spare vote
	return &reader{w.me, lease}
}

// promptRead is the time for the slowest read: a few round trips, and two short waits for the silent store.
const promptRead = 300 * ms

var readColumns = []struct {
	name  string
	check func(w *world, r *reader, read read)
}{
	{"OneStoreHung", func(w *world, r *reader, read read) {
		for _, link := range r.links {
			link.Set(storetest.Always(storetest.Hang()))
			for _, pause := range []time.Duration{time.Minute, 0} { // a new failure, and a known one
				began := time.Now()
				if err := read.run(w.ctx, r); err != nil || (time.Since(began) > promptRead && read.everyStore == "") {
					w.failf("without store %s, took %v: %v", link.Name(), time.Since(began), err)
				}
				time.Sleep(pause)
			}
			link.Set(latency(rtt))
			time.Sleep(time.Minute)
		}
	}},
	{"NothingPilesUp", func(w *world, r *reader, read read) {
		r.links[2].Set(storetest.Always(storetest.Hang()))
		var most [2]int // in each half of the time
		for i := range 200 {
			_ = read.run(w.ctx, r)
			time.Sleep(100 * ms)
			most[i/100] = max(most[i/100], runtime.NumGoroutine())
		}
		if most[1] > most[0]+20 {
			w.failf("the goroutines grew from %d to %d", most[0], most[1])
		}
	}},
	{"CloseEndsRequests", func(w *world, r *reader, read read) {
		r.links[2].Set(storetest.Always(storetest.Hang()))
		_ = read.run(w.ctx, r)
		_ = r.Close(w.ctx)
		synctest.Wait()
		if left := r.links[2].Log(func(c storetest.Call) bool { return !c.Done && c.Verb != storetest.VerbRelease }); len(left) > 0 {
			w.failf("still running after Close: %v", left)
		}
	}},
	{"CancelKeepsRequests", func(w *world, r *reader, read read) { // a canceled request costs PostgreSQL its connection
		if read.name == "Used" {
			return // it runs once, when stores are set up
		}
		for after := rtt / 4; after < 10*rtt; after += rtt {
			ctx, cancel := context.WithCancel(w.ctx)
			began := time.Now()
			time.AfterFunc(after, cancel)
			if _ = read.run(ctx, r); time.Since(began) > after {
				w.failf("returned %v after the cancellation", time.Since(began)-after)
			}
			time.Sleep(sec)
		}
		if canceled := r.links[0].Log(func(c storetest.Call) bool { return errors.Is(c.Err, context.Canceled) }); len(canceled) > 0 {
			w.failf("canceled: %v", canceled)
		}
	}},
}

func TestReads(t *testing.T) {
	for _, read := range reads {
		for _, c := range readColumns {
			t.Run(read.name+"/"+c.name, func(t *testing.T) {
				check := func(w *world) { c.check(w, newReader(w), read) }
				if problems := runCell(t, nil, column{c.name, check}, 0); problems != nil {
					t.Error(strings.Join(problems, "; "))
				}
			})
		}
	}
}

// A new method of Locker must get a row in reads, or be listed here.
func TestEveryReadHasARow(t *testing.T) {
	others := strings.Fields("Acquire AcquireAll Close Do Elect Force ForceInit Forgotten Init Once Resume TryAcquire")
	for m := range reflect.TypeFor[*quorum.Locker]().Methods() {
		takesContext := m.Type.NumIn() > 1 && m.Type.In(1) == reflect.TypeFor[context.Context]()
		if takesContext && !slices.Contains(others, m.Name) && !slices.ContainsFunc(reads, func(r read) bool { return r.name == m.Name }) {
			t.Errorf("Locker.%s has no row", m.Name)
		}
	}
}
