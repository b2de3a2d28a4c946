package testbed

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/storetest"
)

// View returns the same stores behind separate links, so that faults can affect a single client.
func (b *Bed) View() *Bed {
	v := &Bed{T: b.T, Memory: b.Memory}
	for _, s := range b.Spoil {
		link := storetest.Spoil(s)
		b.T.Cleanup(link.Close)
		v.Spoil = append(v.Spoil, link)
	}
	return v
}

// RemoteLocker returns a Locker with dedicated connections, and a function that injects faults into them.
func (b *Bed) RemoteLocker(options ...quorum.Option) (*quorum.Locker, func(...storetest.Rule)) {
	var links []*storetest.Spoiled
	var members []quorum.Store
	for _, m := range b.Memory {
		link := storetest.Spoil(m)
		b.T.Cleanup(link.Close)
		links, members = append(links, link), append(members, link)
	}
	return b.LockerOf(MustCombine(b.T, quorum.Consensus(), members...), options...), func(rules ...storetest.Rule) {
		for _, link := range links {
			link.Set(rules...)
		}
	}
}

// LockerOn creates a Locker that reaches the stores through a view.
func (b *Bed) LockerOn(v *Bed) *quorum.Locker {
	return b.LockerOf(MustCombine(b.T, quorum.Consensus(), v.Members()...))
}

// LinkedProcess is a Locker with a round trip of 2 ms to its stores.
type LinkedProcess struct {
	*quorum.Locker
	Links []*storetest.Spoiled
}

func NewLinkedProcess(t *testing.T, servers []quorum.Store, options ...quorum.Option) *LinkedProcess {
	p := &LinkedProcess{}
	p.Locker, p.Links = storetest.NewProcess(t, servers, append(options, quorum.Observe(func(quorum.Event) {}))...)
	p.Set()
	return p
}

// RemoteServers returns servers whose leases can be marshaled.
func RemoteServers(n int) []quorum.Store {
	servers := storetest.Servers(n)
	for i, s := range servers {
		remote := storetest.Spoil(s)
		remote.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
		servers[i] = remote
	}
	return servers
}

func ShortRoundTrip() storetest.Rule { return RoundTripOf(2 * time.Millisecond) }

// Set replaces the faults of every link.
func (p *LinkedProcess) Set(rules ...storetest.Rule) {
	for _, link := range p.Links {
		link.Set(append(rules, ShortRoundTrip())...)
	}
}

func (p *LinkedProcess) Refuse() {
	p.Set(storetest.Always(storetest.Fail(quorum.Undelivered(ErrDown))))
}

func (p *LinkedProcess) Hang() { p.Set(storetest.Always(storetest.Hang())) }

// Path is one client's network path to the test bed's stores. It can be partitioned.
type Path struct {
	*quorum.Locker
	spoil []*storetest.Spoiled
}

func (b *Bed) Path(s quorum.Strategy, options ...quorum.Option) Path {
	b.T.Helper()
	p := Path{}
	var members []quorum.Store
	for _, m := range b.Memory {
		sp := storetest.Spoil(m)
		b.T.Cleanup(sp.Close)
		p.spoil, members = append(p.spoil, sp), append(members, sp)
	}
	l, err := quorum.New(MustCombine(b.T, s, members...), append(options, quorum.WithClock(clock.Go()))...)
	if err != nil {
		b.T.Fatal(err)
	}
	b.T.Cleanup(func() { _ = l.Close(context.Background()) })
	p.Locker = l
	return p
}

// Reach disconnects the client from all stores except the given ones.
func (p Path) Reach(stores ...int) {
	for _, sp := range p.spoil {
		sp.Set(storetest.Always(storetest.Hang()))
	}
	for _, i := range stores {
		p.spoil[i].Set()
	}
}

// ViewWithoutQueues returns a view of stores that have no wait queues and respond within 10 ms.
func (b *Bed) ViewWithoutQueues() *Bed {
	v := b.View()
	for _, s := range v.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Queues = false })
		s.Set(storetest.Always(storetest.Latency(10 * time.Millisecond)))
	}
	return v
}
