package batch_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/quorumlock/quorum/internal/batch"
)

func TestLaneLetsRequestsPassABlockedOne(t *testing.T) {
	const roundTrip, timeout = 10 * time.Millisecond, time.Second
	const settling = 5 * time.Millisecond
	for name, test := range map[string]struct {
		ahead           []string
		noSpare, inWave bool
		wait            time.Duration
	}{
		"idle":                        {},
		"behind a healthy request":    {ahead: []string{"a"}, wait: roundTrip},
		"in a wave":                   {ahead: []string{"a", "b"}, inWave: true, wait: time.Millisecond},
		"behind a blocked request":    {ahead: []string{"blocked"}, wait: 3*roundTrip + settling},
		"behind two for the same key": {ahead: []string{"blocked", "blocked"}, wait: 3*roundTrip + settling},
		"no third connection":         {ahead: []string{"blocked", "blocked too"}, wait: timeout/4 + settling},
		"no spare connection":         {ahead: []string{"blocked"}, noSpare: true, wait: timeout / 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			blocks := func(key string) bool { return strings.HasPrefix(key, "blocked") }
			lane := &batch.Lane[string, struct{}]{
				MaxSize: 10, Timeout: timeout, RoundTrip: roundTrip,
				HasSpare:   func() bool { return !test.noSpare },
				Compatible: func(first, _ string) bool { return !blocks(first) },
				Send: func(ctx context.Context, calls []*batch.Call[string, struct{}]) {
					if blocks(calls[0].Request) {
						<-ctx.Done()
					} else {
						time.Sleep(roundTrip)
					}
				},
			}
			ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), InWave: test.inWave, RoundTrip: roundTrip})
			for _, key := range test.ahead {
				go func() { _, _ = lane.Do(ctx, key, key) }() // exits with the test
				synctest.Wait()
			}
			began := time.Now()
			_, err := lane.Do(ctx, "last", "last")
			if wait := time.Since(began) - roundTrip; err != nil || wait != test.wait {
				t.Errorf("%s: Do = %v after a wait of %v, want %v", name, err, wait, test.wait)
			}
		})
	}
}

func TestLaneSharesItsSecondConnection(t *testing.T) {
	const ms, timeout, outsideTakes = time.Millisecond, time.Second, 50 * time.Millisecond
	for name, test := range map[string]struct {
		batches    []time.Duration // start 20 ms apart
		wait, next time.Duration   // until the claim succeeds, and until the next batch has been sent
	}{
		"idle":                {},
		"one blocked batch":   {batches: []time.Duration{timeout}, next: outsideTakes + 5*ms},
		"a slow second batch": {batches: []time.Duration{timeout, 30 * ms}, wait: 15 * ms, next: outsideTakes + 20*ms},
		"two blocked batches": {batches: []time.Duration{timeout, 2 * timeout}, wait: timeout/4 - 40*ms, next: timeout/4 - 15*ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			lane := &batch.Lane[time.Duration, struct{}]{
				MaxSize: 1, Timeout: timeout, HasSpare: func() bool { return true },
				Send: func(_ context.Context, calls []*batch.Call[time.Duration, struct{}]) { time.Sleep(calls[0].Request) },
			}
			var requests sync.WaitGroup
			defer requests.Wait()
			for _, takes := range test.batches {
				requests.Go(func() { _, _ = lane.Do(t.Context(), takes.String(), takes) })
				time.Sleep(20 * ms)
			}
			began := time.Now()
			time.AfterFunc(outsideTakes, lane.ClaimSecond(t.Context()))
			wait := time.Since(began)
			_, _ = lane.Do(t.Context(), "next", 0)
			if next := time.Since(began); wait != test.wait || next != test.next {
				t.Errorf("%s: claimed after %v and sent the next batch after %v, want %v and %v", name, wait, next, test.wait, test.next)
			}
		})
	}
}

func TestLanesSendAWaveOnceItIsComplete(t *testing.T) {
	const roundTrip = 100 * time.Microsecond
	for keys, wait := range map[string]time.Duration{"a b c d": 0, "a b c d missing": time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var stores [2]batch.Lane[string, struct{}]
			for i := range stores {
				stores[i].MaxSize, stores[i].Timeout = 10, time.Second
				stores[i].Send = func(context.Context, []*batch.Call[string, struct{}]) { time.Sleep(roundTrip) }
			}
			ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave(strings.Fields(keys)...)})
			began := time.Now()
			var requests sync.WaitGroup
			for i, key := range []string{"a", "b", "c", "d"} {
				requests.Go(func() { _, _ = stores[i%2].Do(ctx, key, key) })
				synctest.Wait()
			}
			requests.Wait()
			if took := time.Since(began); took != wait+roundTrip {
				t.Errorf("wave %q took %v, want %v", keys, took, wait+roundTrip)
			}
		})
	}
}

func TestLaneRepeatsAnOverdueBatch(t *testing.T) {
	const ms, roundTrip, timeout = time.Millisecond, 10 * time.Millisecond, time.Second
	for name, test := range map[string]struct {
		first, want            time.Duration // of the first batch, and of two requests in a row for one key
		unsafe, noSpare, fails bool
		repeats                int32
	}{
		"healthy":             {first: roundTrip, want: 2 * roundTrip},
		"dead connection":     {first: timeout, want: 60 * ms, repeats: 1},
		"the repeat fails":    {first: timeout, fails: true, want: timeout + roundTrip, repeats: 1},
		"unsafe to repeat":    {first: timeout, unsafe: true, want: timeout + roundTrip},
		"no spare connection": {first: 200 * ms, noSpare: true, want: 200*ms + roundTrip},
	} {
		synctest.Test(t, func(t *testing.T) {
			var repeats atomic.Int32
			lane := &batch.Lane[time.Duration, struct{}]{
				MaxSize: 10, Timeout: timeout, RoundTrip: roundTrip,
				HasSpare:    func() bool { return !test.noSpare },
				AllowRepeat: func(time.Duration) bool { return !test.unsafe },
				Send:        func(_ context.Context, calls []*batch.Call[time.Duration, struct{}]) { time.Sleep(calls[0].Request) },
				Repeat: func(_ context.Context, calls []*batch.Call[time.Duration, struct{}]) {
					repeats.Add(1)
					time.Sleep(roundTrip)
					for _, c := range calls {
						if test.fails {
							c.Err = context.DeadlineExceeded
						}
					}
				},
			}
			ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("a", "b")})
			began := time.Now()
			go func() { _, _ = lane.Do(ctx, "b", test.first) }() // exits with the first batch
			_, err := lane.Do(ctx, "a", test.first)
			_, _ = lane.Do(ctx, "a", roundTrip)
			took := time.Since(began)
			time.Sleep(timeout)
			if err != nil || took != test.want || repeats.Load() != test.repeats {
				t.Errorf("%s: Do = %v after %v and %d repeats, want %v and %d", name, err, took, repeats.Load(), test.want, test.repeats)
			}
		})
	}
}

func TestLaneDropsSurplusRequestsAndCombinesTheWithdrawals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, reaction = 10 * time.Millisecond, 100 * time.Microsecond
		var sizes []int
		lane := &batch.Lane[string, struct{}]{
			MaxSize: 10, Timeout: time.Second, RoundTrip: roundTrip,
			Drop: func(ctx context.Context, verb string) error {
				if verb == "acquire" && batch.OriginOf(ctx).IsAbandoned() {
					return batch.ErrSurplus
				}
				return nil
			},
			Send: func(_ context.Context, calls []*batch.Call[string, struct{}]) {
				sizes = append(sizes, len(calls))
				time.Sleep(roundTrip)
			},
		}
		var abandoned atomic.Bool
		ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), Abandoned: &abandoned, RoundTrip: roundTrip})
		var requests sync.WaitGroup
		for i, key := range []string{"b", "c", "d"} {
			requests.Go(func() {
				time.Sleep(reaction)
				if _, err := lane.Do(ctx, key, "acquire"); !errors.Is(err, batch.ErrSurplus) {
					t.Errorf("the request for %s returned %v, want it to be dropped", key, err)
				}
				time.Sleep(time.Duration(i) * reaction)
				_, _ = lane.Do(ctx, key, "release")
			})
		}
		_, _ = lane.Do(ctx, "a", "acquire")
		time.Sleep(reaction)
		abandoned.Store(true)
		requests.Wait()
		if want := []int{1, 3}; !slices.Equal(sizes, want) {
			t.Errorf("the batches had %v requests, want %v", sizes, want)
		}
	})
}

func TestSlowerCopyOfABatchBlocksNothingAndEndsWithItsCaller(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	for _, hung := range []string{"original", "repeat"} {
		synctest.Test(t, func(t *testing.T) {
			var running atomic.Int32
			send := func(which string) func(context.Context, []*batch.Call[int, int]) {
				return func(ctx context.Context, calls []*batch.Call[int, int]) {
					running.Add(1)
					defer running.Add(-1)
					if which == hung && len(calls) > 1 {
						<-ctx.Done()
					} else {
						time.Sleep(roundTrip)
					}
				}
			}
			lane := &batch.Lane[int, int]{
				MaxSize: 10, Timeout: 2 * time.Second, Send: send("original"), Repeat: send("repeat"),
				HasSpare: func() bool { return true }, AllowRepeat: func(int) bool { return true },
			}
			waitEnded := make(chan struct{})
			origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("a", "b"), WaitEnded: waitEnded}
			ctx := batch.WithOrigin(t.Context(), origin)
			go func() { _, _ = lane.Do(ctx, "a", 0) }() // exits with the faster copy
			_, _ = lane.Do(ctx, "b", 0)
			began := time.Now()
			_, _ = lane.Do(ctx, "a", 0)
			if took := time.Since(began); took > 5*roundTrip {
				t.Errorf("a request took %v behind the hung %s", took, hung)
			}
			if synctest.Wait(); running.Load() != 1 {
				t.Errorf("the hung %s lost its connection during the wait", hung)
			}
			close(waitEnded) // no withdrawal follows if every key was granted
			if synctest.Wait(); running.Load() != 0 {
				t.Errorf("the hung %s outlasts the wait", hung)
			}
		})
	}
}

func TestPartlyRepeatedBatchEndsWithItsLastCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		lane := &batch.Lane[string, int]{
			MaxSize: 10, Timeout: time.Minute, HasSpare: func() bool { return true },
			Send: func(ctx context.Context, _ []*batch.Call[string, int]) {
				<-ctx.Done()
				ended.Store(true)
			},
			Repeat:      func(context.Context, []*batch.Call[string, int]) {},
			AllowRepeat: func(request string) bool { return request == "poll" },
		}
		waitEnded := make(chan struct{})
		origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("a", "b"), WaitEnded: waitEnded}
		ctx, giveUp := context.WithCancel(batch.WithOrigin(t.Context(), origin))
		go func() { _, _ = lane.Do(ctx, "a", "attempt") }() // exits after giveUp
		_, _ = lane.Do(ctx, "b", "poll")
		close(waitEnded)
		if synctest.Wait(); ended.Load() {
			t.Error("the batch was canceled although the attempt still needs its response")
		}
		giveUp()
		if synctest.Wait(); !ended.Load() {
			t.Error("the batch outlasts its calls")
		}
	})
}

func TestWaveStopsWaitingForAKeyThatNeverArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := batch.Origin{Wave: batch.NewWave("a", "parked")}
		time.Sleep(time.Second)
		origin.Wave.Arrive("a", func() { t.Error("the wave kept a late request") })
		if d := origin.WaveDelay(); d != 0 {
			t.Errorf("requests are still delayed by %v", d)
		}
		origin.Wave.Arrive("parked", func() {})
	})
}

func TestLaneDoesNotRetainAStalledBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type request = *[64]byte
		lane := &batch.Lane[request, struct{}]{
			MaxSize: 10, Timeout: time.Second,
			HasSpare: func() bool { return false },
			Send:     func(context.Context, []*batch.Call[request, struct{}]) { time.Sleep(time.Second) },
			Repeat:   func(context.Context, []*batch.Call[request, struct{}]) {},
		}
		ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("a", "b")})
		go func() { _, _ = lane.Do(ctx, "a", nil) }() // exits with the batch
		stalled := new([64]byte)
		retained := weak.Make(stalled)
		_, _ = lane.Do(ctx, "b", stalled)
		synctest.Wait()
		runtime.GC()
		if retained.Value() != nil {
			t.Error("the lane still refers to a request that has ended")
		}
		runtime.KeepAlive(lane)
	})
}

func TestLaneCallOutlastsItsContextOnlyWhileItsBatchHasNoConnection(t *testing.T) {
	for _, test := range []struct {
		connects, returns time.Duration
		want              error
	}{
		{0, time.Second, context.DeadlineExceeded},
		{2 * time.Second, 2 * time.Second, context.DeadlineExceeded},
		{time.Hour, 3 * time.Second, batch.ErrNoConnection},
	} {
		synctest.Test(t, func(t *testing.T) {
			permission := make(chan bool)
			lane := &batch.Lane[int, int]{MaxSize: 2, Send: func(ctx context.Context, _ []*batch.Call[int, int]) {
				time.Sleep(test.connects) // like a driver that ignores ctx during the handshake
				permission <- batch.Connected(ctx)
			}}
			origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("early", "late")}
			call := func(key string, timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), timeout)
				defer cancel()
				_, err := lane.Do(ctx, key, 0)
				return err
			}
			var late sync.WaitGroup
			defer late.Wait()
			late.Go(func() { _ = call("late", 3*time.Second) })
			began := time.Now()
			err := call("early", time.Second)
			if took := time.Since(began); !errors.Is(err, test.want) || took != test.returns {
				t.Errorf("connection after %v: Do = %v after %v, want %v after %v", test.connects, err, took, test.want, test.returns)
			}
			if maySend := <-permission; maySend == errors.Is(err, batch.ErrNoConnection) {
				t.Errorf("connection after %v: Do = %v, but Connected = %v", test.connects, err, maySend)
			}
		})
	}
}

func TestLaneReportsAFailedConnectionOnlyToCallsThatStillWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rejection := errors.New("too many clients")
		lane := &batch.Lane[int, int]{MaxSize: 2, Send: func(_ context.Context, calls []*batch.Call[int, int]) {
			time.Sleep(2 * time.Second)
			calls[0].Err, calls[1].Err = rejection, rejection
		}}
		origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("early", "late")}
		var all sync.WaitGroup
		want := map[string]error{"early": batch.ErrNoConnection, "late": rejection}
		for key, timeout := range map[string]time.Duration{"early": time.Second, "late": 3 * time.Second} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), timeout)
				defer cancel()
				if _, err := lane.Do(ctx, key, 0); !errors.Is(err, want[key]) {
					t.Errorf("the %s call returned %v, want %v", key, err, want[key])
				}
			})
		}
		all.Wait()
	})
}
