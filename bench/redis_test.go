//go:build linux

package bench

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// headlineRows are the libraries that every Redis table compares.
var headlineRows = []row{byDefault, redsyncPlain, redsyncRueidis}

// redisComparison measures the tables from which most of the README's headline is taken.
func redisComparison(b *testing.B, r *report) {
	h := &r.headline
	b.Run("latency", func(b *testing.B) { h.latency = redisLatency(b, r) })
	b.Run("throughput", func(b *testing.B) { redisThroughput(b, r) })
	b.Run("contention", func(b *testing.B) { h.contention = redisContention(b, r) })
	b.Run("handover", func(b *testing.B) { h.handover = redisHandover(b, r) })
	b.Run("failure", func(b *testing.B) {
		r.show("failure", serverFailure(b, planned(1, time.Second), headlineRows).figures("Library", failureColumns))
	})
}

// redisLatency returns the measurement with three servers.
func redisLatency(b *testing.B, r *report) (three *setting) {
	out := newTable([]column{
		{"Median (ms)", "cycle", millis}, {"p99 (ms)", "cycle p99", millis}, {"Requests", "commands", oneDecimal}, {"Allocations", "allocs", whole},
	}, "Servers", "Library")
	b.Run("3 servers", func(b *testing.B) {
		rows := slices.Concat(orders, headlineRows[1:])
		three = start(b, 3, oneWayDelay).uncontended(rows, oneClient, planned(5, 250*time.Millisecond))
		out.addSetting("3", three)
	})
	for _, n := range []int{5, 9} {
		b.Run(fmt.Sprint(n, " servers"), func(b *testing.B) {
			out.addSetting(fmt.Sprint(n), start(b, n, oneWayDelay).uncontended(headlineRows, oneClient, planned(5, 200*time.Millisecond)))
		})
	}
	r.show("latency", out)
	return three
}

// redisThroughput measures uncontended keys without a delay.
func redisThroughput(b *testing.B, r *report) {
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Ratio", "× redsync rate", twoDecimals}, {"Spread", "± rate", percent},
		{"Client CPU (µs)", "client CPU", whole}, {"Server CPU (µs)", "server CPU", whole},
	}, "Servers", "Library")
	measure := func(name string, n int, use pattern, more ...row) (t *setting) {
		b.Run(name, func(b *testing.B) {
			t = start(b, n, 0).uncontended(slices.Concat(headlineRows, more), use, planned(4, 300*time.Millisecond))
			out.addSetting(name, t)
		})
		return t
	}
	r.headline.oneGoroutine = measure("1, one goroutine", 1, oneClient, redislockRow, rueidislockRow)
	measure("1, eight goroutines", 1, fewGoroutines, redislockRow, rueidislockRow)
	r.headline.oneServer = measure("1", 1, manyGoroutines, redislockRow, rueidislockRow)
	r.plotted = measure("3", 3, manyGoroutines, redsyncTuned)
	r.headline.threeServers = measure("3, new keys", 3, manyOnNewKeys) // repeated keys would favor quorum
	measure("5", 5, manyGoroutines)
	r.show("throughput", out)
}

// redisContention returns the measurement with separate clients.
func redisContention(b *testing.B, r *report) (separate *setting) {
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Longest wait (ms)", "longest", millis}, {"Fairness", "fairness", twoDecimals}, {"Requests", "commands", twoDecimals},
		holdColumn,
	}, "Contenders", "Library")
	measure := func(name string, clients int) (t *setting) {
		b.Run(name, func(b *testing.B) {
			t = start(b, 3, 0).contended(headlineRows, 64, clients, planned(3, 3*time.Second))
			out.addSetting(name, t)
		})
		return t
	}
	separate = measure("64 clients", 64)
	measure("64 goroutines of one client", 1)
	r.show("contention", out)
	return separate
}

// redisHandover measures contention behind a delay, where round trips limit the rate instead of
// CPU time. It returns the measurement with eight clients.
func redisHandover(b *testing.B, r *report) (eight *setting) {
	const delay = 5 * time.Millisecond // in each direction
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Fairness", "fairness", twoDecimals},
		{"Round trip (ms)", "round trip", millis}, {"Handover (round trips)", "handover trips", twoDecimals}, holdColumn,
	}, "Contenders", "Library")
	measure := func(name string, contenders, clients int, p plan) (t *setting) {
		b.Run(name, func(b *testing.B) {
			s := start(b, 3, delay)
			roundTrip := s.roundTrip()
			t = s.contended(headlineRows, contenders, clients, p)
			t.countRoundTrips(roundTrip)
			out.addSetting(name, t)
		})
		return t
	}
	eight = measure("8 clients", 8, 8, planned(3, 2*time.Second))
	measure("64 clients", 64, 64, planned(1, 10*time.Second)) // fairness needs about ten turns per client
	measure("8 goroutines of one client", 8, 1, planned(3, 2*time.Second))
	r.show("handover", out)
	return eight
}

// detectionTime is the time that a client gets to detect the state of a server.
const detectionTime = time.Second

// serverFailure measures one goroutine on five servers, of which one is first
// healthy, then frozen, and finally down.
func serverFailure(b *testing.B, p plan, rows []row) *setting {
	const keyCount = 16 // the key determines which servers are contacted first
	t := &setting{rows: rows, samples: map[string][]sample{}}
	s, clients := start(b, 5, 0), map[string]locks{}
	for _, r := range rows {
		clients[r.name] = r.open(s)
		s.warm(r, slices.Repeat([]locks{clients[r.name]}, keyCount)...)
	}
	measure := func(state string) {
		for _, r := range rows {
			key := keys(r, 0, false)
			cycles := load{
				locks: []locks{clients[r.name]}, workers: 1, length: detectionTime + p.length, skip: detectionTime,
				key: func(_, cycle int) string { return key(cycle%keyCount, 0) },
			}.run()
			cycles = slices.DeleteFunc(cycles, func(c cycle) bool { return c.requested < detectionTime })
			var took []time.Duration
			for _, c := range cycles {
				if c.err == nil {
					took = append(took, c.latency())
				}
			}
			t.samples[r.name] = append(t.samples[r.name], sample{
				state + " p99": percentile(took, 0.99), state + " success": float64(len(took)) / float64(len(cycles)),
			})
		}
	}
	measure("healthy")
	s.nodes[0].Stall()
	measure("frozen")
	s.nodes[0].Resume()
	s.nodes[0].Stop()
	measure("down")
	return t
}

var failureColumns = []column{
	{"Healthy: p99 (ms)", "healthy p99", millis},
	{"Frozen: p99 (ms)", "frozen p99", millis}, {"Frozen: success", "frozen success", percent},
	{"Down: p99 (ms)", "down p99", millis}, {"Down: success", "down success", percent},
}

// distantServer measures one goroutine on five servers, of which one has a round
// trip of 300 ms. The key determines which servers are contacted first, so it
// reports the slowest of several keys.
func distantServer(b *testing.B, out *report) {
	const keyCount = 16
	s := start(b, 5, oneWayDelay)
	s.addrs[0] = proxy(b, s.nodes[0].Addr, 150*time.Millisecond)
	t := interleave(headlineRows, 1, func(r row, _ int) sample {
		client, key := r.open(s), keys(r, 0, false)
		s.warm(r, client)
		cycles := load{
			locks: []locks{client}, workers: 1, length: detectionTime + time.Second, skip: detectionTime,
			key: func(_, cycle int) string { return key(cycle%keyCount, 0) },
		}.run()
		took := map[int][]time.Duration{}
		for i, c := range cycles {
			if c.requested >= detectionTime && c.err == nil {
				took[i%keyCount] = append(took[i%keyCount], c.latency())
			}
		}
		m := sample{}
		for _, all := range took {
			m["slowest"] = max(m["slowest"], percentile(all, 0.5))
		}
		return m
	})
	out.show("distant", t.figures("Library", []column{{"Median of the slowest key (ms)", "slowest", millis}}))
}
