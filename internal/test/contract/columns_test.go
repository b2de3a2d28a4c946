package contract

import (
	"context"
	"encoding/json"
	"errors"
	"expvar"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/observe/expvarlocks"
	"github.com/quorumlock/quorum/storetest"
)

type column struct {
	name  string
	check func(w *world)
}

const prompt = 150 * ms

var errWhy = errors.New("the caller's cause")

// Situations in which a call cannot get its lock.
func held(w *world)     { w.block() }
func hung(w *world)     { w.me.hang() }
func refused(w *world)  { w.me.refuse() }
func heldSlow(w *world) { w.block(); w.me.delay(400 * ms) }

// atDeadline and atWait run a call that gives up after about 4 s.
func atDeadline(w *world, setup func(*world)) (*call, time.Time) {
	setup(w)
	limit := time.Now().Add(4*sec + w.offset)
	ctx, cancel := context.WithDeadlineCause(w.ctx, limit, errWhy)
	defer cancel()
	return w.start(ctx, quick, args{}).returned(), limit
}

func atWait(w *world, setup func(*world)) (*call, time.Time) {
	setup(w)
	d := 4*sec + w.offset
	c := w.start(w.ctx, quick, args{wait: d}).returned()
	return c, c.began.Add(d)
}

type ending func(*world, func(*world)) (*call, time.Time)

func onTime(end ending, setup func(*world), slack time.Duration) func(*world) {
	return func(w *world) { c, limit := end(w, setup); c.by(limit, slack) }
}

func matches(end ending, setup func(*world), want ...error) func(*world) {
	return func(w *world) {
		c, _ := end(w, setup)
		for _, target := range want {
			noStatus := w.row.name == "HTTP" && target == context.DeadlineExceeded
			if !errors.Is(c.err, target) && !noStatus {
				w.failf("does not match %q: %v", target, c.err)
			}
		}
	}
}

// reportsWholeWait checks that an error has the duration of the call, and not that of its last step.
func reportsWholeWait(setup func(*world)) func(*world) {
	return func(w *world) {
		c, limit := atWait(w, setup)
		wait := limit.Sub(c.began)
		op, ok := errors.AsType[*quorum.OpError](c.err)
		if !ok || op.Took < wait || !strings.Contains(op.Error(), fmt.Sprintf("gave up after waiting %v:", wait)) {
			w.failf("with Wait(%v): %v", wait, c.err)
		}
	}
}

// afterWait runs a call that gets its lock after 40 s.
func afterWait(w *world, fn work, a args) *call {
	release := w.block()
	c := w.start(w.ctx, fn, a)
	time.Sleep(40*sec + w.offset)
	release()
	return c.running()
}

// afterOutage runs a call that gets its lock after 90 s.
func afterOutage(w *world, outage func(*world)) *call {
	outage(w)
	c := w.start(w.ctx, w.untilEnd, args{})
	time.Sleep(90*sec + w.offset)
	w.me.delay(rtt)
	return c.running()
}

// readsFail leaves locks working, while values and inspection fail.
func readsFail(w *world) {
	w.me.set(storetest.On(storetest.Verbs(storetest.VerbValue, storetest.VerbInspect),
		storetest.Latency(ms), storetest.Fail(quorum.Undelivered(storetest.ErrSpoiled))), latency(rtt))
}

func lasts(option quorum.Option, want, slack, roundTrip time.Duration) func(*world) {
	return func(w *world) {
		w.me.delay(roundTrip)
		if got := afterWait(w, w.untilEnd, with(option)).lasted(); (got - want).Abs() > slack {
			w.failf("the work got %v, want %v", got.Round(ms), want)
		}
	}
}

func slow(roundTrip time.Duration, o ...quorum.Option) func(*world) {
	return func(w *world) { w.me.delay(roundTrip); w.start(w.ctx, quick, with(o...)).running() }
}

func withOneStoreHung(limit time.Duration) func(*world) {
	return func(w *world) {
		w.me.links[0].Set(storetest.Always(storetest.Hang()))
		if c := w.start(w.ctx, quick, args{}).running(); c.gotAt.Sub(c.began) > limit {
			w.failf("took %v", c.gotAt.Sub(c.began).Round(ms))
		}
	}
}

// wantOneSuccess allows one EventAcquired for each key that the caller asked for.
func wantOneSuccess(w *world) {
	want := 1 + len(w.row.also)
	if got, failed := len(w.me.seen(quorum.EventAcquired)), len(w.me.seen(quorum.EventFailed)); got != want || failed != 0 {
		w.failf("%d EventAcquired and %d EventFailed, want %d and 0", got, failed, want)
	}
}

func wantWaiting(w *world, reason error, least, most int) {
	events := slices.DeleteFunc(w.me.seen(quorum.EventWaiting), func(e quorum.Event) bool { return !errors.Is(e.Err, reason) })
	if n := len(events); n < least || n > most {
		w.failf("%d EventWaiting, want %d to %d", n, least, most)
	}
}

func leaving(exit func()) func(*world) {
	return func(w *world) {
		w.start(w.ctx, func(context.Context, *quorum.Lease) error { exit(); return nil }, args{}).running().returned()
		w.wantNothingHeld()
	}
}

func closeEnds(setup func(*world)) func(*world) {
	return func(w *world) {
		setup(w)
		c := w.start(w.ctx, quick, args{})
		time.Sleep(40*sec + w.offset)
		at := time.Now()
		go w.me.Close(context.Background())
		if c.by(at, prompt); !errors.Is(c.err, quorum.ErrClosed) {
			w.failf("does not match ErrClosed: %v", c.err)
		}
	}
}

type valueKey struct{}

var published int

var columns = []column{
	{"DeadlineHeld", onTime(atDeadline, held, prompt)},
	{"DeadlineHung", onTime(atDeadline, hung, prompt)},
	{"DeadlineSlow", onTime(atDeadline, heldSlow, prompt)},
	{"WaitHeld", onTime(atWait, held, prompt)},
	{"WaitHung", onTime(atWait, hung, prompt)},
	{"WaitSlow", onTime(atWait, heldSlow, prompt)},
	{"WaitIsTotal", func(w *world) { // every key is busy, and the first becomes free just in time
		for _, key := range w.row.also {
			lease, _ := w.them.Acquire(w.ctx, key)
			time.AfterFunc(3*sec, func() { _ = lease.Release(w.ctx) })
		}
		onTime(atWait, held, prompt)(w)
	}},
	{"TryOnce", func(w *world) {
		w.block()
		c := w.start(w.ctx, quick, args{wait: try})
		if c.by(c.began, 10*rtt); !errors.Is(c.err, quorum.ErrHeld) {
			w.failf("does not match ErrHeld: %v", c.err)
		}
	}},
	{"AlreadyCanceled", func(w *world) {
		ctx, cancel := context.WithCancel(w.ctx)
		cancel()
		if c := w.start(ctx, quick, args{}).by(time.Now(), 0); closed(c.entered) || c.err == nil {
			w.failf("ran, or returned %v", c.err)
		}
	}},

	{"DeadlineErrHeld", matches(atDeadline, held, quorum.ErrHeld, context.DeadlineExceeded)},
	{"DeadlineErrNoQuorum", matches(atDeadline, hung, quorum.ErrNoQuorum, context.DeadlineExceeded)},
	{"WaitErrHeld", matches(atWait, held, quorum.ErrHeld, context.DeadlineExceeded)},
	{"WaitErrNoQuorum", matches(atWait, refused, quorum.ErrNoQuorum, context.DeadlineExceeded)},
	{"WaitErrHeldDuration", reportsWholeWait(held)},
	{"WaitErrNoQuorumDuration", reportsWholeWait(refused)},
	{"ErrCause", matches(atDeadline, held, errWhy)},
	{"ErrNotRun", matches(atDeadline, held, quorum.ErrNotRun)},
	{"ErrNamesHolder", func(w *world) {
		if c, _ := atDeadline(w, held); !strings.Contains(fmt.Sprint(c.err), "contender-7") {
			w.failf("%v", c.err)
		}
	}},
	{"ErrNamesKey", func(w *world) {
		c, _ := atDeadline(w, refused)
		if op := (*quorum.OpError)(nil); !errors.As(c.err, &op) || (op.Key != w.row.key && !slices.Contains(w.row.also, op.Key)) {
			w.failf("%v", c.err)
		}
	}},

	{"OutlastsOutage", func(w *world) { afterOutage(w, hung) }},
	{"OutageDuringWait", func(w *world) {
		release := w.block()
		c := w.start(w.ctx, quick, args{})
		time.Sleep(5*sec + w.offset)
		w.me.hang()
		time.Sleep(30 * sec)
		w.me.delay(rtt)
		release()
		c.running()
	}},
	{"FailOnOutage", func(w *world) {
		w.me.refuse()
		c := w.start(w.ctx, quick, with(quorum.FailOnOutage()))
		if c.by(c.began, prompt); !errors.Is(c.err, quorum.ErrNoQuorum) {
			w.failf("does not match ErrNoQuorum: %v", c.err)
		}
	}},
	{"FailOnOutageHung", func(w *world) { // the plain lock asks a quorum, and then the rest
		w.me.hang()
		c := w.start(w.ctx, quick, with(quorum.FailOnOutage()))
		if c.by(c.began, 2*sec+prompt); !errors.Is(c.err, quorum.ErrNoQuorum) {
			w.failf("does not match ErrNoQuorum: %v", c.err)
		}
	}},
	{"Slow400ms", slow(400 * ms)},
	{"Slow1200ms", slow(1200 * ms)},
	{"Slow1200msCallLimit", slow(1200*ms, quorum.CallLimit(3*sec))},
	{"Slow1200msLockerLimit", func(w *world) {
		w.me = w.process(1200*ms, quorum.CallLimit(3*sec))
		w.start(w.ctx, quick, args{}).running()
	}},
	{"OneStoreHung", withOneStoreHung(1500 * ms)},
	{"OneStoreHungIsPrompt", withOneStoreHung(200 * ms)},
	{"Handover", func(w *world) {
		if c := afterWait(w, quick, args{}); c.gotAt.Sub(c.began)-40*sec-w.offset > 10*rtt {
			w.failf("the lock was unused for %v", (c.gotAt.Sub(c.began) - 40*sec - w.offset).Round(ms))
		}
	}},
	{"HandoverSlow", func(w *world) {
		w.me = w.process(400 * ms)
		if c := afterWait(w, quick, args{}); c.gotAt.Sub(c.began)-40*sec-w.offset > 10*400*ms {
			w.failf("the lock was unused for %v", (c.gotAt.Sub(c.began) - 40*sec - w.offset).Round(ms))
		}
	}},

	{"WaitingEvents", func(w *world) { afterWait(w, w.untilEnd, args{}); wantWaiting(w, quorum.ErrHeld, 3, 6) }},
	{"OutageEvents", func(w *world) { afterOutage(w, refused); wantWaiting(w, quorum.ErrNoQuorum, 8, 11) }},
	{"OneSuccess", func(w *world) { afterWait(w, w.untilEnd, args{}); wantOneSuccess(w) }},
	{"OneSuccessAfterOutage", func(w *world) { afterOutage(w, refused); wantOneSuccess(w) }},
	{"OneSuccessIfReadsFail", func(w *world) { afterOutage(w, readsFail); wantOneSuccess(w) }},
	{"SuccessTook", func(w *world) {
		c := afterWait(w, w.untilEnd, args{})
		wantTook(w, quorum.EventAcquired, c.gotAt.Sub(c.began))
	}},
	{"OneFailure", func(w *world) {
		c, _ := atDeadline(w, held)
		time.Sleep(sec)
		if got, failed := len(w.me.seen(quorum.EventAcquired)), len(w.me.seen(quorum.EventFailed)); got != 0 || failed != 1 {
			w.fatalf("%d EventAcquired and %d EventFailed, want 0 and 1", got, failed)
		}
		wantTook(w, quorum.EventFailed, c.endedAt.Sub(c.began))
	}},
	{"OneLoss", func(w *world) {
		w.start(w.ctx, w.untilEnd, args{}).running()
		w.me.refuse()
		time.Sleep(20 * sec)
		if got, want := len(w.me.seen(quorum.EventLost)), 1+len(w.row.also); got != want {
			w.failf("%d EventLost, want %d", got, want)
		}
	}},
	{"Metrics", func(w *world) {
		published++
		name := fmt.Sprint("locks", published)
		expvarlocks.Publish(name, w.me.Locker)
		afterWait(w, w.untilEnd, args{})
		time.Sleep(sec)
		m := expvar.Get(name).(interface{ Get(string) expvar.Var })
		var counts map[string]int
		_ = json.Unmarshal([]byte(m.Get("acquisitions").String()), &counts)
		if want := 1 + len(w.row.also); len(counts) != 1 || counts["acquired"] != want || m.Get("held").String() != fmt.Sprint(want) {
			w.failf("acquisitions %v, held %v", counts, m.Get("held"))
		}
	}},

	{"MaxHold", lasts(quorum.MaxHold(60*sec), 60*sec, prompt, rtt)},
	{"MaxHoldBelowWait", lasts(quorum.MaxHold(10*sec), 10*sec, prompt, rtt)},
	{"MaxHoldSlow", lasts(quorum.MaxHold(60*sec), 60*sec, prompt, 400*ms)},
	{"Heartbeat", lasts(quorum.Heartbeat(5*sec), 5*sec, prompt, rtt)},
	{"HeartbeatSlow", lasts(quorum.Heartbeat(5*sec), 5*sec, prompt, 400*ms)},
	{"NoRenew", lasts(quorum.NoRenew(), 14800*ms, 250*ms, rtt)},
	{"MinHold", func(w *world) {
		c := afterWait(w, quick, with(quorum.MinHold(10*sec)))
		time.Sleep(time.Until(c.gotAt.Add(9 * sec)))
		for _, key := range append([]string{c.lease.Key()}, w.row.also...) {
			if u, _ := w.them.Lookup(w.ctx, key); len(u.Holders) == 0 {
				w.failf("%q is free after 9 s of 10", key)
			}
		}
		time.Sleep(2 * sec)
		w.wantNothingHeld()
	}},

	{"Label", func(w *world) {
		c := w.start(w.ctx, w.untilEnd, with(quorum.Label("mine-3"))).running()
		if u, _ := w.them.Lookup(w.ctx, c.lease.Key()); len(u.Holders) != 1 || !strings.HasPrefix(u.Holders[0].Label, "mine-3") {
			w.failf("holders: %v", u.Holders)
		}
	}},
	{"LookupHolder", func(w *world) {
		w.start(w.ctx, w.untilEnd, args{}).running()
		u, _ := w.them.Lookup(w.ctx, w.row.key)
		s, _ := w.them.Inspect(w.ctx, w.row.key)
		if len(u.Holders) != 1 || s.Verdict == quorum.VerdictFree {
			w.failf("%d holders, verdict %v", len(u.Holders), s.Verdict)
		}
	}},
	{"LookupWaiter", func(w *world) {
		w.block()
		w.start(w.ctx, quick, args{})
		time.Sleep(5*sec + w.offset)
		if u, _ := w.them.Lookup(w.ctx, w.row.key); u.Waiting != 1 {
			w.failf("Waiting is %d", u.Waiting)
		}
	}},
	{"Held", func(w *world) {
		c := w.start(w.ctx, w.untilEnd, args{}).running()
		if err := quorum.Held(c.ctx, c.lease.Key()); err != nil {
			w.failf("%v", err)
		}
	}},
	{"Nested", func(w *world) { // the same call again, until nothing is left
		c := w.start(w.ctx, w.untilEnd, args{}).running()
		for range w.row.slots - 1 {
			c = w.start(c.ctx, w.untilEnd, args{}).running()
		}
		// With a context of its own and a limit, the call could be follow-up work.
		if inner := w.start(c.ctx, quick, args{}).by(time.Now(), sec); !errors.Is(inner.err, quorum.ErrHeld) {
			w.failf("%d store calls; does not match ErrHeld: %v", len(w.me.links[0].Log(nil)), inner.err)
		}
	}},

	{"CloseEndsWait", closeEnds(held)},
	{"CloseEndsOutage", closeEnds(refused)},
	{"CloseWaitLeavesNothing", func(w *world) {
		release := w.block()
		w.start(w.ctx, quick, args{})
		time.Sleep(5*sec + w.offset)
		_ = w.me.Close(context.Background())
		release()
		w.wantNothingHeld()
	}},
	{"CloseWorkLeavesNothing", func(w *world) {
		c := w.start(w.ctx, untilCanceled, args{}).running()
		at := time.Now()
		if err := w.me.Close(context.Background()); err != nil || time.Since(at) > sec {
			w.failf("Close took %v: %v", time.Since(at), err)
		}
		c.returned()
		w.wantNothingHeld()
	}},
	{"CloseAwaitsWork", func(w *world) {
		c := w.start(w.ctx, w.untilEnd, args{}).running()
		go w.me.Close(context.Background())
		time.Sleep(3 * sec)
		if !slices.Contains(w.held(), c.lease.Key()) {
			w.failf("released under the work")
		}
	}},
	{"ReturnLeavesNothing", leaving(func() {})},
	{"PanicLeavesNothing", leaving(func() { panic(testPanic{}) })},
	{"GoexitLeavesNothing", leaving(runtime.Goexit)},
	{"PromotedIsReleased", func(w *world) { // the work lets readers in for a while, and then writes again
		c := w.start(w.ctx, func(_ context.Context, lease *quorum.Lease) error {
			if err := lease.Demote(w.ctx); err != nil {
				return err
			}
			_, err := lease.Promote(w.ctx)
			return err
		}, args{}).running()
		if c.by(c.gotAt, 3*sec); c.err != nil {
			w.failf("%v", c.err)
		}
		w.wantNothingHeld()
	}},
	{"CallbackExit", func(w *world) { // not a panic, because OnNewLeader may also run in a goroutine of the library
		w.start(w.ctx, quick, with(quorum.OnNewLeader(func(string) { runtime.Goexit() }))).returned()
		w.wantNothingHeld()
	}},
	{"GiveUpLeavesNothing", func(w *world) {
		var release func()
		atDeadline(w, func(w *world) { release = w.block() })
		release()
		w.wantNothingHeld()
	}},
	{"NoGoroutine", func(w *world) {
		afterWait(w, quick, args{}).returned()
		_ = w.me.Close(context.Background())
		_ = w.them.Close(context.Background())
		synctest.Wait()
		dump := make([]byte, 1<<20)
		for g := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
			if _, by, ok := strings.Cut(g, "created by github.com/quorumlock/quorum"); ok {
				w.failf("left after Close: %s", strings.Fields(by)[0])
			}
		}
	}},

	{"CtxLive", func(w *world) { w.start(w.ctx, w.untilEnd, args{}).live() }},
	{"CtxValues", func(w *world) {
		if c := w.start(context.WithValue(w.ctx, valueKey{}, 7), w.untilEnd, args{}).running(); c.ctx.Value(valueKey{}) != 7 {
			w.failf("no value")
		}
	}},
	{"CtxDeadline", func(w *world) {
		at := time.Now().Add(10 * sec)
		ctx, cancel := context.WithDeadline(w.ctx, at)
		defer cancel()
		c := w.start(ctx, w.untilEnd, args{})
		c.lasted()
		if got, _ := c.ctx.Deadline(); !got.Equal(at) || c.ctx.Err() != context.DeadlineExceeded {
			w.failf("deadline %v, error %v", got, c.ctx.Err())
		}
	}},
	{"CtxCancelCause", func(w *world) {
		ctx, cancel := context.WithCancelCause(w.ctx)
		defer cancel(nil)
		c := w.start(ctx, w.untilEnd, args{}).live()
		cancel(errWhy)
		if synctest.Wait(); context.Cause(c.ctx) != errWhy {
			w.failf("cause %v", context.Cause(c.ctx))
		}
	}},
	{"CtxDeadlineCause", func(w *world) {
		ctx, cancel := context.WithTimeoutCause(w.ctx, 10*sec, errWhy)
		defer cancel()
		c := w.start(ctx, w.untilEnd, args{})
		if c.lasted(); context.Cause(c.ctx) != errWhy {
			w.failf("cause %v", context.Cause(c.ctx))
		}
	}},
	{"CtxSynchronous", func(w *world) {
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		c := w.start(ctx, w.untilEnd, args{}).live()
		if cancel(); c.ctx.Err() == nil {
			w.failf("still live when cancel returns")
		}
	}},
	{"CtxEndsWithCallers", func(w *world) { // the work must not see the deadline before the caller's context does
		for range 10 {
			w.me.delay(0)
			ctx, cancel := context.WithTimeout(w.ctx, 10*sec)
			var callers error
			w.start(ctx, func(inner context.Context, _ *quorum.Lease) error {
				select {
				case <-inner.Done():
				case <-time.After(time.Minute):
				}
				callers = ctx.Err()
				return errStop
			}, args{}).running().returned()
			if cancel(); callers == nil {
				w.fatalf("the work's context is done, but the caller's is not")
			}
		}
	}},

	{"CrashedWaiter", func(w *world) {
		release := w.block()
		w.start(w.ctx, quick, args{})
		time.Sleep(5*sec + w.offset)
		w.me.hang()
		next := w.row
		if next.name == "ElectPreferred" {
			next = rowNamed("ElectYields")
		}
		c := w.startOn(w.process(rtt), next, w.ctx, quick, args{})
		time.Sleep(sec)
		release()
		if at := time.Now(); c.running().gotAt.Sub(at) > 5*sec {
			w.failf("the next caller waited %v for a free lock", c.gotAt.Sub(at).Round(ms))
		}
	}},
	{"CrashedWriter", func(w *world) { // a reader holds the key, and another arrives
		w.block(quorum.Shared())
		w.start(w.ctx, quick, args{})
		time.Sleep(5*sec + w.offset)
		w.me.hang()
		at := time.Now()
		if _, err := w.process(rtt).Acquire(w.ctx, w.row.key, quorum.Shared(), quorum.Wait(3*time.Minute)); err != nil || time.Since(at) > 17*sec {
			w.failf("the reader waited %v: %v", time.Since(at).Round(sec), err)
		}
	}},
	{"ForceNoticed", func(w *world) {
		c := w.start(w.ctx, w.untilEnd, args{}).live()
		_, _ = w.them.Force(w.ctx, c.lease.Key(), quorum.Label("admin"))
		var lost *quorum.LostError
		if d := c.lasted(); d > 6*sec || !errors.As(context.Cause(c.ctx), &lost) || lost.Reason != quorum.LostForced {
			w.failf("after %v, the cause is %v", d, context.Cause(c.ctx))
		}
	}},
	{"ForceReported", func(w *world) { // the work ignores its context, and succeeds
		c := w.start(w.ctx, func(context.Context, *quorum.Lease) error { time.Sleep(10 * sec); return nil }, args{}).running()
		forced, _ := w.them.Force(w.ctx, c.lease.Key())
		time.Sleep(20 * sec)
		_ = forced.Release(w.ctx)
		if !errors.Is(c.returned().err, quorum.ErrLost) {
			w.failf("does not match ErrLost: %v", c.err)
		}
	}},
	{"MaxHoldReported", func(w *world) { // the same with MaxHold
		c := w.start(w.ctx, func(context.Context, *quorum.Lease) error { time.Sleep(10 * sec); return nil }, with(quorum.MaxHold(5*sec)))
		if !errors.Is(c.running().returned().err, quorum.ErrLost) {
			w.failf("does not match ErrLost: %v", c.err)
		}
	}},
}

func wantTook(w *world, kind quorum.EventKind, want time.Duration) {
	var longest time.Duration
	for _, e := range w.me.seen(kind) {
		longest = max(longest, e.Took)
	}
	if (longest - want).Abs() > prompt {
		w.failf("Took is %v, the call took %v", longest.Round(ms), want.Round(ms))
	}
}
