package etcdstore_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/storetest"
)

// conform runs the conformance suite in real time. The checks run in parallel on one cluster, under
// separate prefixes.
func conform(t *testing.T, clients func() *clientv3.Client) {
	t.Helper()
	var prefixes sync.Map
	var n atomic.Int32
	first, second := clients(), clients()
	storetest.Run(t, storetest.Factory{
		New: func(t *testing.T) quorum.Store {
			t.Cleanup(func() {
				if t.Skipped() && strings.Contains(t.Name(), "readers_that_release_together") {
					t.Error("the suite only recommends this rule, but the etcd store must follow it")
				}
			})
			prefix := fmt.Sprintf("check-%d", n.Add(1))
			s := store(t, first, etcdstore.Prefix(prefix))
			prefixes.Store(s, prefix)
			return s
		},
		Second: func(t *testing.T, first quorum.Store) quorum.Store {
			prefix, _ := prefixes.Load(first)
			return store(t, second, etcdstore.Prefix(prefix.(string)))
		},
		// Restarting etcd loses no data, so delete the keys instead.
		Restart: func(t *testing.T, s quorum.Store) {
			prefix, _ := prefixes.Load(s)
			if _, err := first.Delete(t.Context(), prefix.(string)+"/", clientv3.WithPrefix()); err != nil {
				t.Fatal(err)
			}
		},
		Parallel: true,
	})
}

// TestMain lets more tests run in parallel than there are cores, since they mostly
// wait for leases to expire.
func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// TestFastPathsMatchModel sends random requests to two clients and to the model, and
// compares every response and the stored queue. Each client invalidates what the other
// predicts and remembers. The locks run concurrently, so that their writes are batched.
func TestFastPathsMatchModel(t *testing.T) {
	nodes := cluster(t)
	w, c := wired(t, nodes...)
	plain := client(t, nodes...)
	first, second := frozen(t, c), frozen(t, plain)
	declareNew(t, first)
	var all sync.WaitGroup
	for seed := range uint64(9) {
		d := newDifferential(t, plain, first, fmt.Sprint("seed", seed))
		d.random, d.contenders = rand.New(rand.NewPCG(seed, 0)), []int{1, 3, 9}[seed%3]
		all.Go(func() {
			for i := 0; i < soak.Pick(150, 1500) && !t.Failed(); i++ {
				s := first
				if d.oneIn(6) {
					s = second
				}
				verb, r := d.nextRequest()
				d.compare(s, verb, r)
			}
		})
	}
	all.Wait()
	for path, n := range map[string]int64{
		"batch": int64(strings.Count(w.take(), "batch")), "prediction": w.predictions.Load(), "handoff": w.handoffs.Load(), "join far back": w.farJoins.Load(),
	} {
		if t.Logf("%s: %d times", path, n); n == 0 {
			t.Errorf("the %s path was not exercised", path)
		}
	}
}

// TestAnnouncedTurnMatchesModel changes the lock after a watch has announced a turn, and
// before the waiter's transaction arrives.
func TestAnnouncedTurnMatchesModel(t *testing.T) {
	node := testserver.Etcd(t)
	plain := client(t, node)
	other := frozen(t, plain)
	declareNew(t, other)
	for _, change := range []string{"none", "overtaken", "forced", "forced and released", "withdrawn"} {
		t.Run(change, func(t *testing.T) {
			w, c := wired(t, node)
			own, d := frozen(t, c), newDifferential(t, plain, other, change)
			var queue []quorum.Request
			for i := range int64(10) {
				r := queuedRequest(owner(), 1+i)
				r.Key = change
				queue = append(queue, r)
			}
			intruder, ahead, waiter := queue[0], queue[1:7], queue[7]
			for _, r := range slices.Concat(ahead, queue[8:]) {
				d.compare(other, core.Acquire, r)
			}
			wakes, _ := watching(t, own, waiter)
			d.compare(own, core.Acquire, waiter)
			await(t, slack, "the watch to narrow", func() bool { return w.canceled.Load() > 0 })
			for _, r := range ahead {
				d.compare(other, core.Acquire, r)
				d.compare(other, core.Release, r)
			}
			(&farBack{wakes: wakes}).expect(t, quorum.WakeTurn, waiter)
			etcdstore.FreezeTurn(own, change, func() {
				switch change {
				case "overtaken":
					intruder.Wait = quorum.WaitQueue
					d.compare(other, core.Acquire, intruder)
				case "forced", "forced and released":
					intruder.Kind, intruder.Wait = quorum.KindForce, quorum.WaitNone
					d.compare(other, core.Acquire, intruder)
					if change != "forced" {
						d.compare(other, core.Release, intruder)
					}
				case "withdrawn":
					waiter.Entomb = true
					d.compare(other, core.Release, waiter)
					waiter.Entomb = false
				}
			})
			w.take()
			d.compare(own, core.Acquire, waiter)
			d.compare(own, core.Release, waiter)
			// A slow machine may have widened the watch, which takes a read.
			if sent := w.take(); change == "none" && sent != "LeaseKeepAlive txn txn" && w.canceled.Load() == 1 {
				t.Errorf("acquiring and handing off the lock sent %q", sent)
			}
		})
	}
}

// differential is the model of one lock.
type differential struct {
	t          *testing.T
	etcd       *clientv3.Client
	key        string
	random     *rand.Rand
	contenders int
	record     model.Record
	name       model.KeyState
	owners     []quorum.Request
	sent       int64
}

func newDifferential(t *testing.T, c *clientv3.Client, s quorum.HighWater, key string) *differential {
	step, err := s.ReadStep(t.Context(), newRequest("", quorum.Owner{}))
	if err != nil {
		t.Fatal(err)
	}
	return &differential{t: t, etcd: c, key: key, record: model.Record{
		Standing: model.Voting, Step: step.Step, Base: step.Base, Moved: model.Time(noon.UnixMicro()),
	}}
}

func (d *differential) oneIn(n int) bool { return d.random.IntN(n) == 0 }

// nextRequest mostly moves the lock along its queue, and sometimes interferes.
func (d *differential) nextRequest() (core.Verb, quorum.Request) {
	d.sent++
	if len(d.owners) == 0 || len(d.owners) < d.contenders && d.oneIn(2) || d.oneIn(40) {
		r := queuedRequest(owner(), 1e6+d.sent)
		r.Key, r.Limit, r.TTL, r.MaxTTL = d.key, slack, time.Hour, time.Hour
		switch d.random.IntN(12) {
		case 0:
			r.Mode = quorum.ModeShared
		case 1:
			r.Wait = quorum.WaitNone
		case 2, 3:
			r.Ticket = 1e6 - d.sent // overtakes all waiters
		case 4:
			if d.contenders > 1 {
				r.Kind, r.Wait = quorum.KindForce, quorum.WaitNone
			}
		}
		d.owners = append(d.owners, r)
		return core.Acquire, r
	}
	index := func(o core.Owner) int {
		return slices.IndexFunc(d.owners, func(r quorum.Request) bool { return core.ID(r.Owner.ID) == o.ID })
	}
	verb, i := []core.Verb{core.Acquire, core.Extend, core.Release}[d.random.IntN(3)], d.random.IntN(len(d.owners))
	switch {
	case d.oneIn(4):
	case len(d.name.Votes) > 0:
		verb, i = []core.Verb{core.Extend, core.Release, core.Release}[d.random.IntN(3)], index(d.name.Votes[0].Owner)
	case len(d.name.Queue) > 0:
		verb, i = core.Acquire, index(d.name.Queue[0].Owner)
	}
	r := d.owners[i]
	if verb == core.Extend && d.oneIn(2) {
		r.Floor = d.name.Counter + 2
	}
	if verb == core.Release {
		r.Entomb = d.contenders > 1 && d.oneIn(20)
		d.owners = slices.Delete(d.owners, i, i+1)
	}
	return verb, r
}

func (d *differential) compare(s quorum.Store, verb core.Verb, r quorum.Request) {
	ctx := d.t.Context()
	response := model.Apply(&d.record, &d.name, modelstore.Request(verb, &r), model.Time(noon.UnixMicro()))
	want := modelstore.Grant(&response, "")
	var got quorum.Grant
	var err error
	switch verb {
	case core.Acquire:
		got, err = s.Acquire(ctx, r)
	case core.Extend:
		got, err = s.Extend(ctx, r)
	default:
		want, err = quorum.Grant{}, s.Release(ctx, r)
	}
	if got, want := describe(got, err), describe(want, modelstore.Refusal(&response, "")); got != want {
		d.t.Errorf("%s, request %d (%v):\n got %s\nwant %s", d.key, d.sent, verb, got, want)
	}
	reply, err := d.etcd.Get(ctx, "quorum/name/"+d.key+"/wait/", clientv3.WithPrefix())
	if err != nil {
		d.t.Error(err)
		return
	}
	var stored waitlist.List
	for _, kv := range reply.Kvs {
		l, _ := waitlist.Parse(string(kv.Value))
		stored = append(stored, l[0])
	}
	stored.Sort()
	if !slices.EqualFunc(stored, d.name.Queue, func(w waitlist.Waiter, e model.Entry) bool {
		return w.Owner == e.Owner && (w.Turn == waitlist.None) == (e.Turn == 0)
	}) {
		d.t.Errorf("%s, request %d (%v): the queue is\n%v\nwant %+v", d.key, d.sent, verb, stored, d.name.Queue)
	}
}

// describe formats a response without the server's identity.
func describe(g quorum.Grant, err error) string {
	if rejected, ok := errors.AsType[*quorum.RefusedError](err); ok {
		r := *rejected
		r.Server = ""
		return fmt.Sprintf("%#v", r)
	}
	g.Server = ""
	return fmt.Sprintf("%+v %v", g, err)
}
