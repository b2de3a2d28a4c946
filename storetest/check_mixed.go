package storetest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// A client that combines or caches the requests for a key can pass every check whose concurrent
// requests are of one kind.
var mixedChecks = []check{
	{"concurrent/writes among reads are stored", "a vote that was granted but not stored would let a second owner hold the lock", func(c *checker) {
		m := &mixer{checker: c, witness: c}
		m.inspector, _ = quorum.As[quorum.Inspector](c.store)
		m.values, _ = quorum.As[quorum.ValueStore](c.store)
		if c.f.Second != nil {
			m.witness = c.second()
		}
		modes := []quorum.Mode{quorum.ModeExclusive, quorum.ModeExclusive, quorum.ModeExclusive}
		if c.store.Limits().Shares {
			modes[1] = quorum.ModeShared
		}
		for _, mode := range modes {
			m.releaseAll(m.acquireAll(mode))
		}
		m.witness.free()
	}},
}

// mixer sends lock requests, reads and value writes for one key concurrently through one client.
type mixer struct {
	*checker
	witness   *checker          // reads what was stored, through another client if there is one
	inspector quorum.Inspector  // nil if the store is not one
	values    quorum.ValueStore // nil if the store is not one
	value     string            // the stored value
	writes    int               // how often the value has been replaced
	token     int64             // the highest token of the earlier holders
}

// mixedRequests is the number of lock requests in a mix.
const mixedRequests = 2

// acquireAll lets new owners request the key, and returns those whose votes were granted and stored.
func (m *mixer) acquireAll(wanted quorum.Mode) (holders []response) {
	for _, a := range m.mix(func(int) response { return m.contend(mode(wanted)) }) {
		switch {
		case a.err == nil:
			holders = append(holders, a)
		case errors.Is(a.err, quorum.ErrHeld):
			_ = m.tryRelease(a.owner) // as every caller does after a request that was not granted
		default:
			m.fatalf("an Acquire among reads = %v, want a grant or ErrHeld", a.err)
		}
	}
	want := 1
	if wanted == quorum.ModeShared {
		want = mixedRequests
	}
	if len(holders) != want {
		m.fatalf("%d of %d %s requests among reads were granted, want %d", len(holders), mixedRequests, wanted, want)
	}
	m.wantHolders(holders)
	m.witness.contended(owner())
	earlier := m.token
	for _, h := range holders {
		m.above("a token granted among reads", h.grant.Token, earlier)
		m.equal("the stored token", m.witness.extend(h.owner, mode(wanted), floor(h.grant.Token)).Token, h.grant.Token)
		m.token = max(m.token, h.grant.Token)
	}
	return holders
}

// releaseAll releases the votes of the holders, and checks that none remains stored.
func (m *mixer) releaseAll(holders []response) {
	for _, a := range m.mix(func(i int) (a response) {
		if i < len(holders) {
			a.err = m.tryRelease(holders[i].owner)
		}
		return a
	}) {
		if a.err != nil {
			m.fatalf("a holder's Release among reads = %v", a.err)
		}
	}
	m.wantHolders(nil)
}

// wantHolders checks that Inspect shows exactly the given grants.
func (m *mixer) wantHolders(holders []response) {
	if m.inspector == nil || m.composite { // the members of a nested set may have different tokens
		return
	}
	var got, want []string
	for _, h := range m.witness.inspect().Holders {
		got = append(got, fmt.Sprintf("%s with token %d", h.Owner, h.Token))
	}
	for _, h := range holders {
		want = append(want, fmt.Sprintf("%s with token %d", h.owner.Digest(), h.grant.Token))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		m.fatalf("the store has the holders %q, but its responses to concurrent requests imply %q", got, want)
	}
}

// mix makes mixedRequests calls of request and one value write, while the other goroutines read. It
// checks the reads and the value, and returns the responses of request.
func (m *mixer) mix(request func(i int) response) []response {
	m.writes++
	old, put := m.value, fmt.Sprint("value ", m.writes)
	var reading sync.WaitGroup // makes the writes arrive while reads are in progress or waiting
	reading.Add(m.concurrency() - mixedRequests - 1)
	responses := m.concurrently(func(i int) (a response) {
		if i > mixedRequests {
			reading.Done()
			return response{err: m.read(i, old, put)}
		}
		reading.Wait()
		if i < mixedRequests {
			return request(i)
		}
		if m.values != nil {
			a.err = m.swapExpecting(old, put, put)
		}
		return a
	})
	for _, a := range responses[mixedRequests:] {
		if a.err != nil {
			m.fatalf("among concurrent requests for the key: %v", a.err)
		}
	}
	if m.values != nil {
		m.witness.wantSwap("", "", put)
		m.value = put
	}
	return responses[:mixedRequests]
}

// read reads the value, which must be one of values, if n is a multiple of four, and otherwise the holders.
func (m *mixer) read(n int, values ...string) error {
	if m.values != nil && n%4 == 0 {
		return m.swapExpecting("", "", values...)
	}
	if m.inspector == nil {
		return nil
	}
	if _, err := m.inspector.Inspect(m.context(), m.request(quorum.Owner{})); err != nil {
		return fmt.Errorf("Inspect = %w", err)
	}
	return nil
}

// swapExpecting is like wantSwap, but may be called from any goroutine.
func (m *mixer) swapExpecting(old, put string, want ...string) error {
	r := m.request(quorum.Owner{})
	r.Keep = time.Hour
	now, _, err := m.values.SwapValue(m.context(), r, old, put)
	if err != nil || !slices.Contains(want, now) {
		return fmt.Errorf("SwapValue(%q, %q) = %q, %v; want one of %q", old, put, now, err, want)
	}
	return nil
}
