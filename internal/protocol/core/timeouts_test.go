package core_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

const hung = time.Hour

// renewals drives a lease that was acquired at time 0 with the default settings. A store's function
// returns the latency and the outcome of a call that is sent at the given time.
type renewals struct {
	*core.Lease
	stores  []storeBehavior
	now     clock.Instant
	replies []reply
	limits  []time.Duration // of the Extend calls to store 0
}

type storeBehavior func(sent clock.Instant) (time.Duration, core.Outcome)

type reply struct {
	at      clock.Instant
	call    core.Call
	outcome core.Outcome
}

func takes(d time.Duration) storeBehavior {
	return func(clock.Instant) (time.Duration, core.Outcome) { return d, core.Granted }
}

func downUntil(d time.Duration) storeBehavior {
	return func(sent clock.Instant) (time.Duration, core.Outcome) {
		if sent < at(d) {
			return 0, core.Undelivered
		}
		return 0, core.Granted
	}
}

func newRenewals(ttl time.Duration, stores ...storeBehavior) *renewals {
	cfg := config(len(stores), 0)
	cfg.Request.TTL, cfg.AttemptTimeout, cfg.CallLimit, cfg.DriftPPM, cfg.DriftFixed = ttl, ttl, time.Second, 0, 0
	r := &renewals{Lease: core.NewLease(core.LeaseConfig{Config: cfg, RenewEvery: ttl / 3, BackoffMin: time.Microsecond, BackoffMax: time.Microsecond})}
	r.stores = slices.Repeat([]storeBehavior{takes(0)}, len(stores))
	r.Start(0)
	r.runUntil(time.Second)
	r.stores, r.limits = stores, nil
	return r
}

func (r *renewals) runUntil(end time.Duration) {
	for {
		for _, c := range r.Calls() {
			took, outcome := r.stores[c.Store](r.now)
			if took > c.Req.Limit {
				took, outcome = c.Req.Limit+1, core.Unknown // the machine's timer fires first
			}
			if c.Store == 0 && c.Req.Verb == core.Extend {
				r.limits = append(r.limits, c.Req.Limit.Round(ms))
			}
			r.replies = append(r.replies, reply{r.now.Add(max(took, ms)), c, outcome})
		}
		slices.SortStableFunc(r.replies, func(a, b reply) int { return cmp.Compare(a.at, b.at) })
		switch next := r.Next(); {
		case len(r.replies) > 0 && r.replies[0].at <= min(next, at(end)):
			first := r.replies[0]
			r.now, r.replies = first.at, r.replies[1:]
			r.OnResponse(r.now, first.call.Store, first.call.Seq, core.Response{Outcome: first.outcome, Token: 7})
		case next <= at(end):
			r.now = max(r.now, next)
			r.Wake(r.now)
		default:
			r.now = at(end)
			return
		}
	}
}

func TestLeaseSurvivesStoresSlowerThanCallLimit(t *testing.T) {
	for name, stores := range map[string][]storeBehavior{
		"one store":        {takes(1200 * ms)},
		"much slower":      {takes(3 * time.Second)},
		"slow majority":    {takes(1500 * ms), takes(1500 * ms), takes(0)},
		"slow and hung":    {takes(1500 * ms), takes(hung), takes(0)},
		"slow and stopped": {takes(1500 * ms), downUntil(hung), takes(0)},
	} {
		r := newRenewals(20*time.Second, stores...)
		if r.runUntil(2 * time.Minute); r.Stage() != core.StageHeld {
			t.Errorf("%s: the lease was lost after calls with the timeouts %v", name, r.limits)
		}
	}
}

func TestSlowRenewalIsValidFromItsRequest(t *testing.T) {
	r := newRenewals(15*time.Second, takes(1900*ms))
	r.runUntil(8 * time.Second)
	if until := time.Duration(r.Until()).Round(ms); until != 21*time.Second {
		t.Errorf("valid until %v, want 21s, which is the TTL after the second request", until)
	}
}

func TestRenewalTimeoutsLeaveTimeToRetry(t *testing.T) {
	for ttl, want := range map[time.Duration][]time.Duration{
		15 * time.Second: {1000 * ms, 2000 * ms, 3500 * ms, 1750 * ms, 1000 * ms, 1000 * ms},
		27 * time.Second: {1000 * ms, 2000 * ms, 4000 * ms, 4000 * ms, 3500 * ms, 1750 * ms, 1000 * ms, 1000 * ms},
	} {
		r := newRenewals(ttl, takes(hung))
		if r.runUntil(ttl); !slices.Equal(r.limits, want) || r.Stage() != core.StageLost {
			t.Errorf("TTL %v: stage %v after the timeouts %v, want lost after %v", ttl, r.Stage(), r.limits, want)
		}
	}
}

// The third round starts at 8 s and gives the hung store 3.5 s.
func TestLongRenewalDoesNotWaitForHungMinority(t *testing.T) {
	r := newRenewals(15*time.Second, takes(hung), downUntil(8500*ms), takes(0))
	if r.runUntil(9100 * ms); r.Until() <= at(15*time.Second) {
		t.Fatal("the lease was not renewed within CallLimit after a majority had recovered")
	}
	r.Notices()
	r.Extend(r.now, 1, 15*time.Second)
	r.runUntil(9200 * ms)
	if !slices.Contains(r.Notices(), core.Notice{Kind: core.NoticeExtended, Serial: 1, OK: true}) {
		t.Error("the next round waited for the hung store")
	}
}

func TestReleaseDoesNotWaitForLongRenewalOfHungMinority(t *testing.T) {
	r := newRenewals(15*time.Second, takes(hung), downUntil(8100*ms), takes(0))
	r.runUntil(8100 * ms)
	r.Release(r.now)
	r.runUntil(9100 * ms)
	if !slices.Contains(r.Notices(), core.Notice{Kind: core.NoticeReleased, OK: true}) {
		t.Error("the release did not succeed within CallLimit")
	}
}

// The second round lasts from 6 s until just after 8 s.
func TestReleaseSucceedsIfStoreRecoversDuringLongRenewal(t *testing.T) {
	for _, releaseAt := range []time.Duration{7500 * ms, 8001 * ms} {
		r := newRenewals(15*time.Second, func(sent clock.Instant) (time.Duration, core.Outcome) {
			if sent < at(7500*ms) {
				return hung, core.Unknown
			}
			return 0, core.Granted
		})
		r.runUntil(7500 * ms)
		r.replies[0].at = at(8002 * ms)
		if r.now = at(releaseAt); r.now >= r.Next() {
			r.Wake(r.now) // the call has timed out, but has not returned yet
		}
		r.Release(r.now)
		r.runUntil(12 * time.Second)
		if notices := r.Notices(); !slices.Contains(notices, core.Notice{Kind: core.NoticeReleased, OK: true}) {
			t.Errorf("the release at %v did not succeed: %+v", releaseAt, notices)
		}
	}
}
