package core_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestHealth(t *testing.T) {
	var h core.Health
	h.RecordSent(0, 1)
	for _, row := range []struct {
		after     time.Duration
		unhealthy core.Mask
	}{{200*ms - 1, 0}, {200 * ms, 0b010}} {
		if p := h.Latency(at(row.after), 3); p.HedgeAfter[0] != 200*ms || p.HedgeAfter[1] != 200*ms || p.Unhealthy != row.unhealthy {
			t.Errorf("%v after the first call was sent, Latency = %+v", row.after, p)
		}
	}
	h.RecordResult(0, 1, ms/10, true)
	for range 50 {
		h.RecordSent(0, 0)
		h.RecordResult(0, 0, 10*ms, true)
		h.RecordSent(0, 1)
		h.RecordResult(0, 1, ms/10, true)
	}
	p := h.Latency(0, 3)
	if got := p.HedgeAfter; got[0] < 10*ms || got[0] > 25*ms || got[1] != 20*ms || got[2] != 200*ms {
		t.Errorf("hedge delays %v; want slightly above 10ms, the minimum of 20ms, and the default for a store that never responded", got[:3])
	}
	// A hanging store is detected before its call times out.
	h.RecordSent(at(time.Second), 1)
	for _, row := range []struct {
		after     time.Duration
		unhealthy core.Mask
	}{{20*ms - 1, 0}, {20 * ms, 0b010}} {
		if p := h.Latency(at(time.Second+row.after), 3); p.Unhealthy != row.unhealthy {
			t.Errorf("%v after a call without a response was sent, Unhealthy = %b, want %b", row.after, p.Unhealthy, row.unhealthy)
		}
	}
	// A failing store is unhealthy, and is probed with exponential backoff.
	now := time.Duration(0)
	for _, pause := range []time.Duration{100 * ms, 200 * ms, 400 * ms} {
		h.RecordSent(at(now), 0)
		h.RecordResult(at(now), 0, time.Second, false)
		before, then := h.Latency(at(now+pause-1), 3), h.Latency(at(now+pause), 3)
		if !before.Unhealthy.Has(0) || before.ProbeDue.Has(0) || !then.Unhealthy.Has(0) || !then.ProbeDue.Has(0) {
			t.Errorf("backoff of %v: got %+v just before it ends and %+v afterwards", pause, before, then)
		}
		now += pause
	}
	if p := h.Latency(at(now), 3); !p.ProbeDue.Has(0) {
		t.Error("a probe that was never sent is no longer due")
	}
	h.RecordSent(at(now), 0)
	if p := h.Latency(at(now), 3); p.ProbeDue.Has(0) {
		t.Error("a probe is still due after it was sent")
	}
	h.RecordResult(at(now), 0, 10*ms, true)
	if p := h.Latency(at(now), 3); p.Unhealthy.Has(0) {
		t.Error("a store that responded is still unhealthy")
	}
}

// A store that is much slower than most is distant: it is queried last and probed periodically. No
// store is distant if a quorum requires the slow ones.
func TestDistantStores(t *testing.T) {
	for _, row := range []struct {
		latency []time.Duration
		want    core.Mask
	}{
		{[]time.Duration{300, 1, 1, 1, 1}, 0b00001},
		{[]time.Duration{300, 1, 300, 1, 1}, 0b00101},
		{[]time.Duration{300, 1, 300, 1, 300}, 0},
		{[]time.Duration{2, 1, 3}, 0},
		{[]time.Duration{1, 30, 60}, 0},
		{[]time.Duration{1, 1, 60}, 0b100},
		{[]time.Duration{60}, 0},
	} {
		var h core.Health
		for i, took := range row.latency {
			for range 4 {
				h.RecordSent(0, i)
				h.RecordResult(0, i, took*ms, true)
			}
		}
		p, later := h.Latency(0, len(row.latency)), h.Latency(at(10*time.Second), len(row.latency))
		if p.Distant != row.want || p.ProbeDue != 0 || p.Unhealthy != 0 || later.ProbeDue != row.want {
			t.Errorf("%v: %+v, and 10 s later %+v; want %b", row.latency, p, later, row.want)
		}
	}
	q := beginAttempt(3, core.QuorumAtOnce, core.Latency{Distant: 0b001})
	if got, want := sent(q, 0, 0b111), []string{"1 acquire new", "2 acquire new"}; !slices.Equal(got, want) {
		t.Errorf("with a distant store: %v, want %v", got, want)
	}
}

// If all stores have failed, or the only one, the cause may be the client itself or too
// much load.
func TestNoStoreIsMarkedFailedWhenAllFail(t *testing.T) {
	for n, want := range map[int]core.Mask{1: 0, 2: 0b01, 3: 0b011} {
		var h core.Health
		fail := func(i int) {
			h.RecordSent(0, i)
			h.RecordResult(0, i, time.Second, false)
		}
		for i := range max(n-1, 1) {
			fail(i)
		}
		if p := h.Latency(0, n); p.Failed != want {
			t.Errorf("with %d stores, Failed = %b, want %b", n, p.Failed, want)
		}
		fail(n - 1)
		if p := h.Latency(0, n); p.Failed != 0 || p.Unhealthy.Len() != n {
			t.Errorf("after all %d stores failed: %+v", n, p)
		}
	}
}

// beginAttempt starts an attempt with n stores.
func beginAttempt(n int, order core.Order, p core.Latency) *core.Quorum {
	c := config(n, 0)
	c.Request.Order = order
	q := core.NewQuorum(c)
	q.SetLatency(p)
	q.Begin(0)
	return q
}

// sent lists the outgoing requests and responds on behalf of the given stores.
func sent(q *core.Quorum, now clock.Instant, responding core.Mask) (log []string) {
	for calls := q.Calls(); len(calls) > 0; calls = q.Calls() {
		for _, c := range calls {
			log = append(log, fmt.Sprintf("%d %v %v", c.Store, c.Req.Verb, c.Req.Kind))
			if responding.Has(c.Store) {
				q.OnResponse(now, c.Store, c.Seq, core.Response{Outcome: core.Granted, Token: max(c.Req.Floor, 1)})
			}
		}
	}
	return log
}

func TestSlowStoreDoesNotDelayTheNextRequest(t *testing.T) {
	var p core.Latency
	p.HedgeAfter[0] = 30 * ms
	q := beginAttempt(3, core.InOrder, p)
	first := q.Calls()
	if len(first) != 1 || first[0].Store != 0 {
		t.Fatalf("first calls: %+v", first)
	}
	if q.Wake(at(30*ms - 1)); len(q.Calls()) != 0 {
		t.Fatal("the second store was queried before the hedge delay elapsed")
	}
	if q.Next() != at(30*ms) {
		t.Errorf("next at %v", time.Duration(q.Next()))
	}
	q.Wake(at(30 * ms))
	second := q.Calls()
	if len(second) != 1 || second[0].Store != 1 {
		t.Fatalf("calls after the hedge delay: %+v", second)
	}
	// Its late response still counts, and completes the quorum.
	q.OnResponse(at(31*ms), 1, second[0].Seq, core.Response{Outcome: core.Granted, Token: 1})
	third := q.Calls()
	q.OnResponse(at(32*ms), 0, first[0].Seq, core.Response{Outcome: core.Granted, Token: 1})
	if q.Phase() != core.PhaseHeld || len(third) != 1 || third[0].Store != 2 {
		t.Errorf("phase %v after two grants; calls in between: %+v", q.Phase(), third)
	}
}

// The hedge delay for the first store follows the other stores' latency, unless a quorum requires
// more stores that are equally slow.
func TestHedgeDelayFollowsOtherStores(t *testing.T) {
	for _, row := range []struct {
		hedgeAfter []time.Duration
		want       time.Duration
	}{
		{[]time.Duration{300, 20, 20, 20, 20}, 20},
		{[]time.Duration{300, 300, 20, 20, 20}, 20},
		{[]time.Duration{300, 300, 300, 20, 20}, 300},
		{[]time.Duration{20, 300, 300, 300, 300}, 20},
		{[]time.Duration{300, 20, 20}, 20},
		{[]time.Duration{300, 300, 20}, 300},
	} {
		var p core.Latency
		for i, d := range row.hedgeAfter {
			p.HedgeAfter[i] = d * ms
		}
		q := beginAttempt(len(row.hedgeAfter), core.FirstThenRest, p)
		if q.Calls(); q.Next() != at(row.want*ms) {
			t.Errorf("with hedge delays %v, the next store is queried after %v, want %v ms", row.hedgeAfter, time.Duration(q.Next()), int64(row.want))
		}
	}
}

// A slow store may still respond, so an attempt fails only when its calls time out.
func TestSlowStoresGetTheFullTimeout(t *testing.T) {
	var p core.Latency
	p.HedgeAfter = [core.MaxMembers]time.Duration{20 * ms, 20 * ms, 20 * ms}
	q := beginAttempt(3, core.InOrder, p)
	now := clock.Instant(0)
	for q.Phase() == core.PhaseAcquiring {
		q.Calls()
		now = q.Next()
		q.Wake(now)
	}
	if want := at(20*ms + config(3, 0).CallLimit); q.Failure() != core.FailureNoQuorum || now != want {
		t.Errorf("failed with %v after %v, want no quorum after %v", q.Failure(), time.Duration(now), time.Duration(want))
	}
}

func TestUnhealthyStoreIsSkipped(t *testing.T) {
	for _, row := range []struct {
		order      core.Order
		responding core.Mask
		probe      core.Mask
		want       []string
	}{
		{core.InOrder, 0b110, 0, []string{"1 acquire new", "2 acquire new"}},
		{core.FirstThenRest, 0b110, 0, []string{"1 acquire new", "2 acquire new"}},
		{core.AllAtOnce, 0b110, 0, []string{"1 acquire new", "2 acquire new"}},
		// The lock is held, and the store is tried in the background.
		{core.InOrder, 0b110, 0b001, []string{"1 acquire new", "2 acquire new", "0 acquire repair"}},
	} {
		q := beginAttempt(3, row.order, core.Latency{Unhealthy: 0b001, ProbeDue: row.probe})
		if got := sent(q, 0, row.responding); !slices.Equal(got, row.want) || q.Phase() != core.PhaseHeld {
			t.Errorf("%v: phase %v, sent %v, want %v", row.order, q.Phase(), got, row.want)
		}
	}
	// The store is queried if the others cannot form a quorum.
	q := beginAttempt(3, core.InOrder, core.Latency{Unhealthy: 0b011})
	got := sent(q, 0, 0b111)
	if want := []string{"2 acquire new", "0 acquire new"}; !slices.Equal(got, want) || q.Phase() != core.PhaseHeld {
		t.Errorf("two of three unhealthy: phase %v, sent %v, want %v", q.Phase(), got, want)
	}
}

func TestReleaseDoesNotWaitForASlowMinority(t *testing.T) {
	for _, row := range []struct {
		name         string
		responding   core.Mask
		acknowledged time.Duration // time of the response
	}{
		{"all respond", 0b111, 0},
		{"one is slow", 0b011, 30 * ms},
		{"two are slow", 0b001, config(3, 0).CallLimit},
	} {
		var p core.Latency
		p.HedgeAfter = [core.MaxMembers]time.Duration{30 * ms, 30 * ms, 30 * ms}
		q := beginAttempt(3, core.InOrder, p)
		sent(q, 0, 0b111)
		q.Release(0)
		sent(q, 0, row.responding)
		now := clock.Instant(0)
		for ; ; q.Wake(now) {
			if q.ReleaseState().Decided {
				break
			}
			now = q.Next()
		}
		if now != at(row.acknowledged) {
			t.Errorf("%s: Release returns after %v, want %v", row.name, time.Duration(now), row.acknowledged)
		}
	}
}

// During an outage, an attempt waits only briefly for recently failed stores, but gives a slow
// store the full call timeout.
func TestFailedStoresGetAShortTimeout(t *testing.T) {
	limit := config(3, 0).CallLimit
	for _, row := range []struct {
		failed     core.Mask
		hedgeAfter time.Duration
		want       time.Duration
	}{
		{0b110, 20 * ms, 220 * ms}, // c is queried because b is slow
		{0b110, 30 * ms, 330 * ms},
		{0b110, limit / 5, limit + limit/5},
		{0b100, 20 * ms, limit},
	} {
		p := core.Latency{Unhealthy: 0b110, Failed: row.failed}
		p.HedgeAfter = [core.MaxMembers]time.Duration{row.hedgeAfter, row.hedgeAfter, row.hedgeAfter}
		q := beginAttempt(3, core.AllAtOnce, p)
		now := clock.Instant(0)
		for q.Phase() == core.PhaseAcquiring {
			sent(q, now, 0b001)
			now = q.Next()
			q.Wake(now)
		}
		if q.Failure() != core.FailureNoQuorum || now != at(row.want) {
			t.Errorf("%03b failed, hedge delay %v: %v after %v, want no quorum after %v", row.failed, row.hedgeAfter, q.Failure(), time.Duration(now), row.want)
		}
	}
}

// A lease that was acquired and released schedules no wakeup for a response that is still outstanding.
func TestReleasedLeaseDoesNotAwaitLateResponses(t *testing.T) {
	q := beginAttempt(3, core.AllAtOnce, core.Latency{HedgeAfter: [core.MaxMembers]time.Duration{20 * ms, 20 * ms, 20 * ms}})
	calls := q.Calls()
	for _, c := range calls[:2] {
		q.OnResponse(at(ms), c.Store, c.Seq, core.Response{Outcome: core.Granted, Token: 7})
	}
	if q.Phase() != core.PhaseHeld || q.Next() > at(time.Hour) {
		t.Fatalf("phase %v, next %v; want held, and the end of the call in flight", q.Phase(), q.Next())
	}
	q.Release(at(2 * ms))
	q.OnResponse(at(3*ms), calls[2].Store, calls[2].Seq, core.Response{Outcome: core.Granted, Token: 7})
	for releases := q.Calls(); len(releases) > 0; releases = q.Calls() {
		for _, c := range releases {
			q.OnResponse(at(4*ms), c.Store, c.Seq, core.Response{Outcome: core.Granted})
		}
	}
	if next := q.Next(); next != core.Never {
		t.Errorf("after all stores acknowledged the release, a wakeup is scheduled at %v", next)
	}
}
