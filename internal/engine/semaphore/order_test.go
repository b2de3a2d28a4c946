package semaphore

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// thirdWaiter follows four holders and two waiters. Its turnstile takes 3 ms for each caller.
func thirdWaiter() Waiter {
	return Waiter{Slots: 4, Ahead: 6, RoundTrip: ms, Hold: time.Second, StoresKeepOrder: true}
}

func TestWaitersAreOrderedUnlessSlotsWouldStayEmpty(t *testing.T) {
	for name, tc := range map[string]struct {
		hold time.Duration
		edit func(*Waiter)
		want time.Duration
	}{
		"holds that the turnstile keeps up with": {hold: 16 * ms, want: 0},
		"shorter holds":                          {hold: 15 * ms, want: 1084 * ms},
		"unknown holds":                          {want: 6 * ms},
		"unknown holds on an SQL store":          {edit: func(w *Waiter) { w.CommitsToDisk = true }, want: 12 * ms},
		"unknown holds after a wait":             {edit: func(w *Waiter) { w.Active = 4 * ms }, want: 2 * ms},
		"short holds after a wait":               {hold: ms, edit: func(w *Waiter) { w.Active = time.Second }, want: 28 * ms},
		"stores without order":                   {hold: time.Hour, edit: func(w *Waiter) { w.StoresKeepOrder = false }, want: never},
		"nested caller":                          {hold: ms, edit: func(w *Waiter) { w.Nested = true }, want: 0},
		"short queue without notifications":      {edit: func(w *Waiter) { w.MissesNotifications = true }, want: 6 * ms},
		"long queue":                             {edit: func(w *Waiter) { w.Ahead = 2004 }, want: 6 * time.Second},
		"short holds of other calls":             {edit: func(w *Waiter) { w.LineHold = 15 * ms }, want: 1084 * ms},
		"own holds count before those of others": {hold: 16 * ms, edit: func(w *Waiter) { w.LineHold = ms }, want: 0},
		"congestion and unknown holds":           {edit: func(w *Waiter) { w.Congested = true }, want: 0},
		"congestion and short holds":             {hold: 15 * ms, edit: func(w *Waiter) { w.Congested = true }, want: 1060 * ms},
		"congestion on an SQL store":             {hold: 16 * ms, edit: func(w *Waiter) { w.Congested, w.CommitsToDisk = true, true }, want: 0},
		"congestion and short holds of others":   {edit: func(w *Waiter) { w.Congested, w.LineHold = true, ms }, want: 0},
		"long queue without notifications": {want: 0, edit: func(w *Waiter) {
			w.Ahead = 2004
			w.MissesNotifications = true
		}},
	} {
		w := thirdWaiter()
		w.Hold = tc.hold
		if tc.edit != nil {
			tc.edit(&w)
		}
		if got := w.UntilOrdered(); got != tc.want {
			t.Errorf("%s: ordered after %v, want %v", name, got, tc.want)
		}
	}
}

func TestNewcomerDoesNotOvertakeWaiters(t *testing.T) {
	for name, tc := range map[string]struct {
		slots, ahead int
		waitLeft     time.Duration
		want         bool
	}{
		"a slot is unclaimed":              {4, 3, -1, false},
		"all slots are claimed":            {4, 4, -1, true},
		"single attempt":                   {4, 6, 0, false},
		"no time to queue":                 {4, 6, 4 * ms, false},
		"just enough time":                 {4, 6, 5 * ms, true},
		"first waiter for a single slot":   {1, 1, -1, false},
		"second waiter for a single slot":  {1, 2, -1, true},
		"too many slots for the turnstile": {1000, 1000, -1, false},
	} {
		w := thirdWaiter()
		w.Slots = tc.slots
		w.Ahead = tc.ahead
		if got := w.MustQueue(tc.waitLeft); got != tc.want {
			t.Errorf("%s: MustQueue = %v, want %v", name, got, tc.want)
		}
	}
}

func TestLastTryStaysInTheLastQuarterOfTheWait(t *testing.T) {
	for name, tc := range map[string]struct{ waited, left, want time.Duration }{
		"a long wait":                 {0, time.Second, 4 * ms},
		"a short wait":                {0, 8 * ms, 2 * ms},
		"a late entry into the queue": {time.Second, 8 * ms, 4 * ms},
		"a wait that has ended":       {time.Second, 0, 0},
	} {
		w := thirdWaiter()
		w.Congested, w.Hold = true, ms
		if got := w.LastTry(tc.waited, tc.left); got != tc.want {
			t.Errorf("%s: LastTry = %v, want %v", name, got, tc.want)
		}
	}
}

func TestOnlyCongestedWaitersWithShortHoldsGetALastTry(t *testing.T) {
	for name, tc := range map[string]struct {
		congested            bool
		hold, lineHold, want time.Duration
	}{
		"short holds":                       {true, 7 * ms, 0, 4 * ms},
		"short holds of other calls":        {true, 0, 7 * ms, 4 * ms},
		"holds that fill half of the slots": {true, 8 * ms, ms, 0},
		"unknown holds":                     {true, 0, 0, 0},
		"no congestion":                     {false, 7 * ms, 0, 0},
	} {
		w := thirdWaiter()
		w.Congested, w.Hold, w.LineHold = tc.congested, tc.hold, tc.lineHold
		if got := w.LastTry(0, time.Second); got != tc.want {
			t.Errorf("%s: LastTry = %v, want %v", name, got, tc.want)
		}
	}
}

func TestMeanHoldResistsOutliers(t *testing.T) {
	for name, tc := range map[string]struct {
		holds []time.Duration
		want  time.Duration
	}{
		"no hold":                     {nil, 0},
		"an instant hold is known":    {[]time.Duration{0}, 1},
		"the first counts double":     {[]time.Duration{10 * ms}, 20 * ms},
		"the latest counts a quarter": {[]time.Duration{10 * ms, 60 * ms}, 30 * ms},
		"stall after short holds":     {[]time.Duration{ms, time.Hour}, 64 * ms},
		"stall after long holds":      {[]time.Duration{time.Second, time.Hour}, 2500 * ms},
	} {
		var h Holds
		for _, hold := range tc.holds {
			h.Record(hold)
		}
		if h.Mean() != tc.want {
			t.Errorf("%s: the mean is %v, want %v", name, h.Mean(), tc.want)
		}
	}
}
