package operations_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestDefaultsReachTheStores(t *testing.T) {
	for ttl, limit := range map[time.Duration]time.Duration{15 * time.Second: time.Second, 3 * time.Second: 500 * time.Millisecond} {
		testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
			lease := testbed.Must(t, b.Locker(quorum.TTL(ttl)), "k")
			testbed.Within(t, "the remaining time", lease.Remaining(), ttl-ttl/100-2*time.Millisecond, ttl-ttl/100-2*time.Millisecond)
			r := b.Spoil[b.QueryOrder("k")[0]].Log(nil)[0].Request
			if r.TTL != ttl || r.MaxTTL != time.Minute || r.Limit != limit || r.Mode != quorum.ModeExclusive {
				t.Errorf("the first request has TTL %v, MaxTTL %v, timeout %v and mode %v", r.TTL, r.MaxTTL, r.Limit, r.Mode)
			}
			time.Sleep(ttl/3 - time.Millisecond)
			before := len(b.EventsOf(quorum.EventRenewed))
			time.Sleep(2 * time.Millisecond)
			if after := len(b.EventsOf(quorum.EventRenewed)); before != 0 || after != 1 {
				t.Errorf("%d and %d renewals just before and after a third of %v, want 0 and 1", before, after, ttl)
			}
		})
	}
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	const second = time.Second
	type options = []quorum.Option
	for _, tc := range []struct {
		name    string
		options options
		want    error
		texts   string // words of the error, separated by |
	}{
		{"TTL 0", options{quorum.TTL(0)}, quorum.ErrInvalidTTL, "0s"},
		{"TTL below 0", options{quorum.TTL(-second)}, quorum.ErrInvalidTTL, "-1s"},
		{"smallest TTL", options{quorum.TTL(math.MinInt64)}, quorum.ErrInvalidTTL, "-2562047h"},
		{"largest TTL", options{quorum.TTL(math.MaxInt64)}, quorum.ErrInvalidTTL, "MaxTTL|1m0s"},
		{"largest of both", options{quorum.TTL(math.MaxInt64), quorum.MaxTTL(math.MaxInt64)}, quorum.ErrInvalidTTL, "24h"},
		{"TTL above MaxTTL", options{quorum.TTL(61 * second)}, quorum.ErrInvalidTTL, "1m1s|1m0s|renewed automatically|MaxHold|Once|quarantine"},
		{"TTL below a member's", options{quorum.TTL(2 * second)}, quorum.ErrInvalidTTL, `2s|5s|"slow"`},
		{"TTL below the drift", options{quorum.TTL(10 * second), quorum.Drift(0.5, 5*second)}, quorum.ErrInvalidTTL, "10s"},
		{"renewal as long as TTL", options{quorum.RenewEvery(15 * second)}, quorum.ErrInvalidOption, "RenewEvery|15s|TTL 15s"},
		{"renewal twice TTL", options{quorum.RenewEvery(30 * second)}, quorum.ErrInvalidOption, "30s|TTL 15s"},
		{"renewal just above the half", options{quorum.RenewEvery(7501 * time.Millisecond)}, quorum.ErrInvalidOption, "7.501s|TTL 15s"},
		{"renewal below 0", options{quorum.RenewEvery(-1)}, quorum.ErrInvalidOption, "-1ns|TTL 15s"},
		{"drift 5", options{quorum.Drift(5, 0)}, quorum.ErrInvalidOption, "5|0.01"},
		{"drift 1", options{quorum.Drift(1, 0)}, quorum.ErrInvalidOption, "at least 0 and less than 1"},
		{"drift -0.1", options{quorum.Drift(-0.1, 0)}, quorum.ErrInvalidOption, "-0.1"},
		{"drift NaN", options{quorum.Drift(math.NaN(), 0)}, quorum.ErrInvalidOption, "NaN"},
		{"fixed drift below 0", options{quorum.Drift(0, -1)}, quorum.ErrInvalidOption, "-1ns"},
		{"CallLimit above TTL", options{quorum.CallLimit(16 * second)}, quorum.ErrInvalidOption, "CallLimit|16s|15s"},
		{"CallLimit below 0", options{quorum.CallLimit(-1)}, quorum.ErrInvalidOption, "CallLimit"},
		{"InFlight 0", options{quorum.InFlight(0)}, quorum.ErrInvalidOption, "InFlight"},
		{"ReleaseLimit 0", options{quorum.ReleaseLimit(0)}, quorum.ErrInvalidOption, "ReleaseLimit"},
		{"Backoff 0", options{quorum.Backoff(0, second)}, quorum.ErrInvalidOption, "Backoff|1ms"},
		{"Backoff reversed", options{quorum.Backoff(second, time.Millisecond)}, quorum.ErrInvalidOption, "Backoff(1s, 1ms)"},
		{"Expiring as long as TTL", options{quorum.Expiring(15 * second)}, quorum.ErrInvalidOption, "Expiring|15s"},
		{"MaxHold below 0", options{quorum.MaxHold(-1)}, quorum.ErrInvalidOption, "MaxHold"},
		{"TTL without a unit", options{quorum.TTL(15)}, quorum.ErrInvalidTTL, "15ns|did you mean 15*time.Second?"},
		{"MaxTTL without a unit", options{quorum.MaxTTL(60)}, quorum.ErrInvalidTTL, "did you mean 60*time.Second?"},
		{"renewal without a unit", options{quorum.RenewEvery(5)}, quorum.ErrInvalidOption, "did you mean 5*time.Second?"},
		{"Backoff without a unit", options{quorum.Backoff(1, 5)}, quorum.ErrInvalidOption, "did you mean 1*time.Second?"},
		{"CallLimit without a unit", options{quorum.CallLimit(1)}, quorum.ErrInvalidOption, "CallLimit|did you mean 1*time.Second?"},
		{"ReleaseLimit without a unit", options{quorum.ReleaseLimit(5)}, quorum.ErrInvalidOption, "ReleaseLimit|did you mean 5*time.Second?"},
		{"MaxHold without a unit", options{quorum.MaxHold(30)}, quorum.ErrInvalidOption, "MaxHold|did you mean 30*time.Second?"},
		{"no such order", options{quorum.AskOrder(9)}, quorum.ErrInvalidOption, "AskOrder(9)"},
		{"no clock", options{quorum.WithClock(nil)}, quorum.ErrInvalidOption, "WithClock"},
		{"Label too long", options{quorum.Label(strings.Repeat("x", 201))}, quorum.ErrInvalidOption, "Label|200"},
		{"Label with a newline", options{quorum.Label("a\nb")}, quorum.ErrInvalidOption, "Label"},
		{"Label that is not UTF-8", options{quorum.Label("\xff")}, quorum.ErrInvalidOption, "Label"},
		{"a zero Option", options{{}}, quorum.ErrInvalidOption, "Option"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			slow := storetest.Spoil(memstore.New("slow"))
			slow.Pretend(func(l *quorum.Limits) { l.MinTTL = 5 * second })
			l, err := quorum.New(testbed.MustCombine(t, quorum.Consensus(), memstore.New("a"), slow), tc.options...)
			if l != nil || !errors.Is(err, tc.want) {
				t.Fatalf("New = %v, %v, want %v", l, err, tc.want)
			}
			for text := range strings.SplitSeq(tc.texts, "|") {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("%q does not contain %q", err, text)
				}
			}
		})
	}
}

// A wait of 5 ns is valid, but the error explains why Wait(5) was so short.
func TestWaitWithoutAUnitGetsAHint(t *testing.T) {
	locks, err := quorum.New(memstore.New("a"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := locks.Acquire(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	for wait, asked := range map[time.Duration]bool{5: true, 5 * time.Millisecond: false} {
		_, err := locks.Acquire(t.Context(), "k", quorum.Wait(wait))
		if err == nil || strings.Contains(err.Error(), "did you mean 5*time.Second?") != asked {
			t.Errorf("Wait(%v): %v; want a hint about the unit: %v", wait, err, asked)
		}
	}
}

func TestBoundaryOptionValuesAreAccepted(t *testing.T) {
	for name, o := range map[string][]quorum.Option{
		"renewal at half":     {quorum.RenewEvery(7500 * time.Millisecond)},
		"renewal by default":  {quorum.RenewEvery(0)},
		"no renewal":          {quorum.NoRenew()},
		"no drift":            {quorum.Drift(0, 0)},
		"longest":             {quorum.TTL(24 * time.Hour), quorum.MaxTTL(24 * time.Hour)},
		"shortest":            {quorum.TTL(10 * time.Millisecond)},
		"a label of 200":      {quorum.Label(strings.Repeat("é", 100))},
		"a wait below 0 is 0": {quorum.Wait(-time.Second)},
	} {
		if _, err := quorum.New(memstore.New("a"), o...); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPerCallOptionsOverrideLockerOptions(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.Wait(10 * time.Second))
		testbed.Must(t, l, "held", quorum.TTL(30*time.Second), quorum.Label("one call"))
		for _, tc := range []struct {
			options []quorum.Option
			wait    time.Duration
		}{
			{[]quorum.Option{quorum.Wait(0)}, 0}, {[]quorum.Option{quorum.Wait(time.Second)}, time.Second}, {nil, 10 * time.Second},
		} {
			start := time.Now()
			if _, err := l.Acquire(t.Context(), "held", tc.options...); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("a held key: %v", err)
			}
			testbed.Within(t, "the wait", time.Since(start), tc.wait, tc.wait+50*time.Millisecond)
		}
		first := b.Spoil[b.QueryOrder("held")[0]].Log(storetest.Verbs(storetest.VerbAcquire))[0].Request
		if first.TTL != 30*time.Second || !strings.HasPrefix(first.Label, "one call (") {
			t.Errorf("the call with a separate TTL requested %v with label %q", first.TTL, first.Label)
		}
		lease := testbed.Must(t, l, "after")
		testbed.Within(t, "the remaining time by default", lease.Remaining(), 14*time.Second, 15*time.Second)
		b.Settle()
		if r := b.Spoil[b.QueryOrder("after")[0]].Log(func(c storetest.Call) bool { return c.Request.Key == "after" })[0].Request; strings.Contains(r.Label, "one call") {
			t.Errorf("the label of one call leaked into the next: %q", r.Label)
		}
	})
}

func TestLockerOnlyOptionsAreRejectedPerCall(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for name, o := range map[string]quorum.Option{
			"MaxTTL": quorum.MaxTTL(time.Hour), "ReleaseLimit": quorum.ReleaseLimit(time.Second), "InFlight": quorum.InFlight(1), "Drift": quorum.Drift(0, 0),
			"Observe": quorum.Observe(func(quorum.Event) {}), "WithClock": quorum.WithClock(clock.Go()), "Cluster": quorum.Cluster(),
		} {
			lease, err := l.Acquire(t.Context(), "k", o)
			if lease != nil || !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s on a call: %v, %v, want ErrInvalidOption that names it", name, lease, err)
			}
		}
		if _, err := l.Acquire(t.Context(), "k", quorum.TTL(-1)); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("negative TTL on a call: %v", err)
		}
		lease := testbed.Must(t, l, "k")
		for _, ttl := range []time.Duration{0, -time.Second, math.MinInt64, math.MaxInt64} {
			if err := lease.Extend(t.Context(), ttl); !errors.Is(err, quorum.ErrInvalidTTL) {
				t.Errorf("Extend by %v: %v, want ErrInvalidTTL", ttl, err)
			}
		}
		if n := b.Calls(storetest.VerbAcquire); n != 1 || b.Calls(storetest.VerbExtend) != 0 {
			t.Errorf("%d requests reached the store, want only that of the valid call", n)
		}
	})
}

func TestKeysAreCheckedBeforeAnyCall(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for name, key := range map[string]string{
			"empty": "", "513 bytes": strings.Repeat("x", 513), "4096 bytes": strings.Repeat("é", 2048),
			"NUL": "a\x00b", "invalid UTF-8": "a\xffb", "half a rune": "\xc3",
		} {
			_, tried := b.Locker().TryAcquire(t.Context(), key)
			lease, err := b.Locker().Acquire(t.Context(), key)
			if lease != nil || !errors.Is(err, quorum.ErrInvalidKey) || !errors.Is(tried, quorum.ErrInvalidKey) || errors.Is(err, quorum.ErrHeld) {
				t.Errorf("%s: %v, %v, want ErrInvalidKey", name, lease, err)
			}
			if _, err := b.Locker().Inspect(t.Context(), key); !errors.Is(err, quorum.ErrInvalidKey) {
				t.Errorf("%s: Inspect = %v, want ErrInvalidKey", name, err)
			}
		}
		if n := len(b.Spoil[0].Log(nil)) + len(b.Spoil[1].Log(nil)) + len(b.Spoil[2].Log(nil)); n != 0 {
			t.Errorf("%d calls reached the stores", n)
		}
		for _, n := range []int{1, 64, 65, 255, 256, 512} {
			testbed.Must(t, b.Locker(), strings.Repeat("y", n))
		}
		testbed.Must(t, b.Locker(), "../../etc/x {a} \n ÿ 锁 %2F ")
	})
	t.Run("a member with a lower key limit", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.Spoil[1].Pretend(func(l *quorum.Limits) { l.MaxKey = 255 })
			l := b.Locker()
			testbed.Must(t, l, strings.Repeat("x", 255))
			_, err := l.Acquire(t.Context(), strings.Repeat("x", 256))
			if !errors.Is(err, quorum.ErrInvalidKey) || !strings.Contains(err.Error(), "256 bytes") || !strings.Contains(err.Error(), "255") {
				t.Errorf("a key that is too long for one store: %v, want both lengths", err)
			}
		})
	})
}

func TestLabelIdentifiesHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.Label("the nightly job"))
		host, err := os.Hostname()
		if err != nil {
			t.Skip(err)
		}
		testbed.Must(t, l, "k")
		testbed.Must(t, l, "long", quorum.Label(strings.Repeat("é", 100)))
		b.Settle()
		for i := range b.Memory {
			label := b.Holders(i, "k")[0].Label
			for _, part := range []string{host[:min(len(host), 10)], fmt.Sprint("pid ", os.Getpid()), "started 2000-01-01T00:00:00Z", "the nightly job"} {
				if !strings.Contains(label, part) {
					t.Errorf("store %d reports the holder %q, want it to contain %q", i, label, part)
				}
			}
			if long := b.Holders(i, "long")[0].Label; len(long) > 256 || !strings.HasPrefix(long, strings.Repeat("é", 100)+" (") {
				t.Errorf("a label of %d bytes: %q", len(long), long)
			}
		}
		testbed.Must(t, b.Locker(), "no label")
		for key, says := range map[string]string{"k": "held by the nightly job (", "long": "held by ééé", "no label": "held by " + programName + " on "} {
			if _, err := b.Locker().TryAcquire(t.Context(), key); !errors.Is(err, quorum.ErrHeld) ||
				!strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "?") {
				t.Errorf("the contender's error is %v, want it to contain %q", err, says)
			}
		}
	})
}

func TestExtremeOptionValues(t *testing.T) {
	for name, option := range map[string]quorum.Option{
		"a drift that overflows": quorum.Drift(0.01, 1<<63-1),
		"renewing in a loop":     quorum.RenewEvery(1),
	} {
		if _, err := quorum.New(memstore.New("a"), option); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s: %v, want ErrInvalidOption", name, err)
		}
	}
	if _, err := quorum.New((*quorum.CombinedStore)(nil)); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("a nil set: %v", err)
	}
	if text := (&quorum.RefusedError{Outcome: 77}).Error(); text != "outcome 77" {
		t.Errorf("an undefined outcome is formatted as %q", text)
	}
	if o := quorum.OutcomeOf(&quorum.RefusedError{Outcome: 77}); o != quorum.OutcomeUnknown {
		t.Errorf("an undefined outcome is classified as %v", o)
	}
	l, err := quorum.New(memstore.New("a"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		if err := l.Close(ctx); err != nil {
			t.Fatalf("closing an idle Locker with a canceled context: %v", err)
		}
	}
}
