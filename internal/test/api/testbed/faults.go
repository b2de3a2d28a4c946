package testbed

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/leasedata"
	"github.com/quorumlock/quorum/storetest"
)

func OnVerb(v storetest.Verb, f storetest.Fault) storetest.Rule {
	return storetest.On(storetest.Verbs(v), f)
}

// ErrDown is an error of a store's client library.
var ErrDown = errors.New("dial tcp 10.0.0.7:6379: connect: connection refused")

// AddLatency delays every acquisition, renewal and release by 2 ms.
func (b *Bed) AddLatency() {
	for _, sp := range b.Spoil {
		sp.Set(storetest.On(storetest.Verbs(storetest.VerbAcquire, storetest.VerbExtend, storetest.VerbRelease), storetest.Latency(2*time.Millisecond)))
	}
}

// AllowHandovers makes the stores appear reachable from other processes, so that leases can be marshaled.
func (b *Bed) AllowHandovers() {
	for _, s := range b.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
	}
}

// Restart restarts servers, with or without their data.
func (b *Bed) Restart(keep bool, stores ...int) {
	for _, i := range stores {
		b.Memory[i].Restart(keep)
	}
}

var RefuseConnection = storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))

// Steal replaces the holder of a key in the given stores with another client.
func (b *Bed) Steal(key string, stores ...int) {
	b.T.Helper()
	for _, i := range stores {
		b.Wipe(key, i)
		b.HoldAsContender(key, time.Minute, i)
	}
}

// Wipe deletes the vote on a key, as if an operator had deleted it by hand.
func (b *Bed) Wipe(key string, stores ...int) {
	b.T.Helper()
	for _, i := range stores {
		for _, c := range b.Spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
			if c.Request.Key == key {
				r := c.Request
				r.Entomb = false
				_ = b.Memory[i].Release(context.Background(), r)
			}
		}
	}
}

func RoundTripOf(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

// RespondsAfter makes a store execute each request halfway through a round trip of d.
func RespondsAfter(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

// Disconnect makes the given stores refuse every connection.
func (b *Bed) Disconnect(stores ...int) {
	b.Inject(storetest.Always(storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))), stores...)
}

// Down makes every call to the stores fail.
func (b *Bed) Down(stores ...int) {
	for _, i := range stores {
		b.Spoil[i].Set(storetest.Always(storetest.Fail(nil)))
	}
}

// RaiseCounter raises the counter of a key in a single store.
func (b *Bed) RaiseCounter(key string, store int) {
	b.T.Helper()
	b.HoldAsContender(key, time.Second, store)
	r := b.Request(key)
	r.Owner.ID[0] = byte(100 + store)
	if err := b.Memory[store].Release(b.T.Context(), r); err != nil {
		b.T.Fatal(err)
	}
}

// RestartAndWait restarts stores without their data, and lets the quarantine elapse while no client is running.
func (b *Bed) RestartAndWait(stores ...int) {
	b.Restart(false, stores...)
	b.Status()
	time.Sleep(time.Minute + time.Second)
}

// EndVote removes the vote of the first acquisition that store i received, like an early expiry or a manual deletion.
func (b *Bed) EndVote(i int) {
	b.T.Helper()
	if err := b.Memory[i].Release(b.T.Context(), b.Spoil[i].Log(storetest.Verbs(storetest.VerbAcquire))[0].Request); err != nil {
		b.T.Fatal(err)
	}
}

// OnKey applies a fault to the calls of one verb for one key.
func OnKey(verb storetest.Verb, key string, fault storetest.Fault) storetest.Rule {
	return storetest.On(func(c storetest.Call) bool { return c.Verb == verb && c.Request.Key == key }, fault)
}

func TransferKey(t *testing.T, data []byte) string {
	t.Helper()
	h, err := leasedata.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	return h.Transfer.Key
}

func ReleasesKey(key string) func(storetest.Call) bool {
	return func(c storetest.Call) bool { return c.Verb == storetest.VerbRelease && c.Request.Key == key }
}

func AnySlot(tb testing.TB, l *quorum.Locker, n int, options ...quorum.Option) AcquireFunc {
	slots := MustSlots(tb, l, n)
	return func(ctx context.Context) (Releaser, error) { return slots.Acquire(ctx, options...) }
}

// AdvanceCounters makes attempts that fail, but advance the counter of each store where the lease has no vote.
func AdvanceCounters(t *testing.T, l *quorum.Locker) {
	for range 5 {
		_, _ = l.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
		time.Sleep(10 * time.Millisecond)
	}
}

// HoldAsContender lets another client hold a key for ttl in the given stores.
func (b *Bed) HoldAsContender(key string, ttl time.Duration, stores ...int) {
	b.T.Helper()
	for _, i := range stores {
		r := b.Request(key)
		r.TTL, r.Owner.ID[0], r.Label = ttl, byte(100+i), "a contender"
		if _, err := b.Memory[i].Acquire(context.Background(), r); err != nil {
			b.T.Fatalf("the contender did not get %q in store %d: %v", key, i, err)
		}
	}
}

// FaultAll injects the same faults for a verb into every store.
func (b *Bed) FaultAll(verb storetest.Verb, faults ...storetest.Fault) {
	for _, sp := range b.Spoil {
		sp.Set(storetest.On(storetest.Verbs(verb), faults...))
	}
}

// RefuseAfterFirstResponse makes the two failed stores refuse connections a little later than the
// remaining store responds.
func (b *Bed) RefuseAfterFirstResponse() {
	ranked := b.QueryOrder("k")
	refuse := storetest.Fail(quorum.Undelivered(errors.New("connection refused")))
	b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[0])
	b.Inject(storetest.Always(storetest.Latency(2*time.Millisecond), refuse), ranked[1], ranked[2])
}

func RefuseConnections() storetest.Rule {
	return storetest.On(LockCalls, storetest.Fail(quorum.Undelivered(errors.New("connection refused"))))
}
