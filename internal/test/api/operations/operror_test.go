package operations_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// textOf returns the error text of an Acquire for which store i returns answer(i).
func textOf(names []string, answer func(i int) error) string {
	e := &quorum.OpError{Op: "acquire", Key: "k", Need: len(names)/2 + 1}
	for i, name := range names {
		err := answer(i)
		e.Votes = append(e.Votes, quorum.Vote{Store: name, Outcome: quorum.OutcomeOf(err), Err: err})
	}
	return e.Error()
}

func TestStoreErrorsAreReportedOnceAndInFull(t *testing.T) {
	const todo = "do all clients list the same stores, strategy and MaxTTL?"
	for _, tc := range []struct {
		name   string
		answer func(i int) error
		want   string
	}{
		{"held, with clocks that differ", func(i int) error {
			return &quorum.RefusedError{Outcome: quorum.OutcomeContended, Label: "host pid 24373 since 2026-11-30T12:00:00Z",
				Left: 20*time.Second + time.Duration(i)*time.Millisecond}
		}, "a, b, c, d, e: held by host pid 24373 since 2026-11-30T12:00:00Z, expires within 20s)"},
		{"two holders", func(i int) error {
			return &quorum.RefusedError{Outcome: quorum.OutcomeContended, Label: fmt.Sprint("host ", i/3), Left: time.Second}
		}, "a, b, c: held by host 0, expires within 1s; d, e: held by host 1, expires within 1s)"},
		{"quarantined, and two down", func(i int) error {
			if i < 2 {
				return quorum.Undelivered(errors.New("dial tcp 10.0.0.1:6379: connect: connection refused"))
			}
			return &quorum.RefusedError{Outcome: quorum.OutcomeQuarantined, Left: time.Minute}
		}, "c, d, e: quarantined for another 1m after possible data loss; a, b: " +
			"dial tcp 10.0.0.1:6379: connect: connection refused)"},
		{"a store that names itself, and one whose name ends a word", func(i int) error {
			return quorum.Undelivered(fmt.Errorf("redis store %s: more: refused", []string{"a", "b", "c", "d", "e"}[i]))
		}, "needed: a, b, c, d, e: more: refused)"},
		{"mismatch", func(int) error {
			return &quorum.RefusedError{Outcome: quorum.OutcomeMismatch,
				Reason: "it serves the set 0123456789abcdef and was asked for fedcba9876543210: " + todo}
		}, todo},
		{"five long texts", func(i int) error {
			return fmt.Errorf("%d%s", i, strings.Repeat(" words", 100))
		}, " ..; and 2 more)"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			text := textOf([]string{"a", "b", "c", "d", "e"}, tc.answer)
			if !strings.Contains(text, tc.want) || len(text) > 1024 {
				t.Errorf("%d bytes: %s\nwant at most 1024 and\n%s", len(text), text, tc.want)
			}
		})
	}
}

func TestErrorLengthIsBoundedWithManyStores(t *testing.T) {
	for _, long := range []int{10, 300} {
		var names []string
		for i := range quorum.MaxMembers {
			names = append(names, fmt.Sprintf("store%d-%s", i, strings.Repeat("x", long)))
		}
		text := textOf(names, func(i int) error { return fmt.Errorf("%d: connection refused", i%2) })
		if len(text) > 1024 || strings.Count(text, "connection refused") != 2 || long > 250 && !strings.Contains(text, " and 7 more") {
			t.Errorf("%d bytes: %s", len(text), text)
		}
	}
}

func TestAbandonedCallIsNotReportedAsTimeout(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for i, sp := range b.Spoil {
			fault := storetest.Fail(testbed.ErrDown)
			if i == 2 {
				fault = storetest.LateReply(time.Second)
			}
			sp.Set(storetest.Always(fault))
		}
		_, err := b.Locker(quorum.AskOrder(quorum.AllAtOnce)).Force(t.Context(), "k", quorum.Wait(0))
		if err == nil || !strings.Contains(err.Error(), "c: abandoned because other stores decided the outcome)") {
			t.Errorf("two of three stores reject immediately: %v", err)
		}
	})
}

func TestReadsReportWhichTimeoutExpired(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.Spoil[0].Set(storetest.Always(storetest.Hang()))
		b.Spoil[1].Set(storetest.Always(storetest.Freeze()))
		defer b.Spoil[1].Thaw()
		status, err := b.Locker().Inspect(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range status.Stores[:2] {
			if s.Err == nil || s.Err.Error() != "timed out after 1s (CallLimit)" {
				t.Errorf("unresponsive store %s: %v", s.Name, s.Err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if status, err = b.Locker().Inspect(ctx, "k"); err != nil || strings.Contains(fmt.Sprint(status.Stores[1].Err), "within") {
			t.Errorf("with a canceled context: %+v, %v", status, err)
		}
	})
}

func TestCheckReportsDuplicateServersAndMismatches(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		if err := b.Locker().Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		testbed.Must(t, b.Locker(), "k") // binds the stores to the set
		b.Settle()
		const long = "redis://localhost:17371?prefix=twin-of-another-one-that-has-a-long-name"
		set := testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0], b.Spoil[1], &testbed.Alias{Store: b.Memory[0], As: long})
		err := b.LockerOf(set).Check(t.Context())
		if testbed.MatchedErrors(err) != "ErrMismatch" || !strings.Contains(fmt.Sprint(err), "check: store configuration mismatch, two members are the same server (") {
			t.Errorf("a mismatch and a duplicate server: %v", err)
		}
		if err := b.LockerOf(b.Set, quorum.MaxTTL(2*time.Minute)).Check(t.Context()); testbed.MatchedErrors(err) != "ErrMismatch" {
			t.Errorf("Check with another MaxTTL = %v, want ErrMismatch", err)
		}
	})
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		const long = "redis://localhost:17371?prefix=twin-of-another-one-that-has-a-long-name"
		set := testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0], b.Spoil[1], &testbed.Alias{Store: b.Memory[0], As: long})
		err := b.LockerOf(set).Check(t.Context())
		want := `check: two members are the same server (2 granted, 2 needed: ` + long + `: store "` + long + `" is the same server as "a"`
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Check of duplicate servers = %v\nwant %s", err, want)
		}
	})
}

func TestErrorsNameTheOperation(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		lease := testbed.Must(t, l, "k")
		expect := func(err, is error, want string) {
			t.Helper()
			if !errors.Is(err, is) || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("%v, want %v that begins with %s", err, is, want)
			}
		}
		expect(lease.Extend(t.Context(), -1), quorum.ErrInvalidTTL, `quorum: extend "k": invalid TTL: `)
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(lease.Extend(t.Context(), time.Second), quorum.ErrReleased, `quorum: extend "k": lease released`)
		expect(lease.Demote(t.Context()), quorum.ErrReleased, `quorum: demote "k": lease released`)
		_, err := l.Slots("k", 0)
		expect(err, quorum.ErrInvalidOption, `quorum: slots "k": invalid option: `)
		_, err = l.AcquireAll(t.Context(), nil)
		expect(err, quorum.ErrInvalidKey, `quorum: acquire all: invalid key: no keys`)
		_, err = quorum.Open(t.Context(), []string{"test://a"}, quorum.Opener{
			Schemes: []string{"test"},
			Open:    func(context.Context, *url.URL) (quorum.Store, error) { return nil, quorum.ErrUnsupported },
		})
		expect(err, quorum.ErrUnsupported, `quorum: open store 1 of 1: test://a: not supported by the store`)
	})
}

func TestNilContextIsRejectedBeforeAnythingIsSent(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		lease := testbed.Must(t, l, "held")
		reader := testbed.Must(t, l, "read", quorum.Shared())
		group, err := l.AcquireAll(t.Context(), []string{"x", "y"})
		if err != nil {
			t.Fatal(err)
		}
		slots, err := l.Slots("s", 2)
		if err != nil {
			t.Fatal(err)
		}
		b.Settle()
		calls := b.Calls()
		var none context.Context
		second := func(_ any, err error) error { return err }
		nothing := func(context.Context, *quorum.Lease) error { return errors.New("fn was called") }
		for name, err := range map[string]error{
			"Acquire":       second(l.Acquire(none, "k")),
			"TryAcquire":    second(l.TryAcquire(none, "k")),
			"Force":         second(l.Force(none, "k")),
			"AcquireAll":    second(l.AcquireAll(none, []string{"k"})),
			"Slots.Acquire": second(slots.Acquire(none)),
			"Do":            l.Do(none, "k", nothing),
			"Elect":         l.Elect(none, "k", nothing),
			"Resume":        second(l.Resume(none, nil)),
			"Inspect":       second(l.Inspect(none, "k")),
			"Check":         l.Check(none),
			"Init":          l.Init(none),
			"Used":          second(l.Used(none)),
			"Forgotten":     l.Forgotten(none, "a"),
			"Extend":        lease.Extend(none, time.Second),
			"Promote":       second(reader.Promote(none)),
			"Demote":        lease.Demote(none),
			"Release":       lease.Release(none),
			"Group.Release": group.Release(none),
			"Held":          quorum.Held(none, "k"),
			"Close":         l.Close(none),
			"Open":          second(quorum.Open(none, []string{"memory:a"})),
			"Change":        second(quorum.Change(none, l, l, quorum.ChangeDone)),
			"a composite":   second(b.Set.Acquire(none, b.Request("k"))),
		} {
			if !errors.Is(err, quorum.ErrInvalidOption) {
				t.Errorf("%s(nil) = %v, want ErrInvalidOption", name, err)
			}
		}
		if lease.Err() != nil || reader.Err() != nil || group.Err() != nil {
			t.Errorf("a nil context ended a lease: %v, %v, %v", lease.Err(), reader.Err(), group.Err())
		}
		if n := b.Calls(); n != calls {
			t.Errorf("%d calls left", n-calls)
		}
	})
}

func TestRollbackPreservesStoreErrors(t *testing.T) {
	// The rollback reaches every store that granted or did not respond, but the error still
	// describes the acquisition.
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		down := errors.New("connection refused")
		ranked := b.QueryOrder("k")
		b.HoldAsContender("k", 5*time.Second, ranked[1])
		b.Spoil[ranked[1]].Set(storetest.Always(storetest.Latency(time.Millisecond)))
		acquire := storetest.Verbs(storetest.VerbAcquire)
		b.Spoil[ranked[2]].Set(storetest.On(acquire, storetest.Latency(time.Millisecond), storetest.Fail(down)))
		b.Spoil[ranked[3]].Set(storetest.On(acquire, storetest.Hang()))
		b.Spoil[ranked[4]].Set(storetest.On(acquire, storetest.Latency(2*time.Millisecond), storetest.Fail(errors.New("WRONGPASS invalid username-password pair"))))
		// The first store responds immediately. After 2 ms the other responses make a quorum impossible.
		_, err := b.Locker(quorum.AskOrder(quorum.AllAtOnce)).TryAcquire(t.Context(), "k")
		op := (*quorum.OpError)(nil)
		if !errors.As(err, &op) || len(op.Votes) != 5 {
			t.Fatalf("%v does not have five votes", err)
		}
		for i, want := range []struct {
			outcome quorum.Outcome
			text    string
		}{
			{quorum.OutcomeGranted, ""}, {quorum.OutcomeContended, "held by a contender"}, {quorum.OutcomeUnknown, "connection refused"},
			{quorum.OutcomeUnknown, "timed out"}, {quorum.OutcomeUnknown, "WRONGPASS"},
		} {
			v := op.Votes[ranked[i]]
			if v.Outcome != want.outcome || (v.Err == nil) != (want.text == "") || v.Err != nil && !strings.Contains(v.Err.Error(), want.text) {
				t.Errorf("store %s: %v, %v, want %v and %q", v.Store, v.Outcome, v.Err, want.outcome, want.text)
			}
			if !strings.Contains(err.Error(), want.text) || !strings.Contains(err.Error(), v.Store) {
				t.Errorf("%q does not report that store %s returned %q", err, v.Store, want.text)
			}
		}
		if len(err.Error()) > 1024 || strings.Contains(err.Error(), "\n") {
			t.Errorf("%d bytes are too long for a log line: %q", len(err.Error()), err)
		}
		b.Settle()
		if b.StoresHolding("k") != 1 {
			t.Errorf("%d stores hold the key, want only the contender's", b.StoresHolding("k"))
		}
	})
	t.Run("a timeout names its limit", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			for _, sp := range b.Spoil {
				sp.Set(storetest.Always(storetest.Hang()))
			}
			_, err := b.Locker(quorum.CallLimit(70*time.Millisecond)).TryAcquire(t.Context(), "k")
			if err == nil || !strings.Contains(err.Error(), "70ms") || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v, want an error that names the 70ms timeout and does not match DeadlineExceeded", err)
			}
		})
	})
}

// A store that is queried late gets only the remainder of the attempt's timeout.
func TestTimeoutErrorQuotesOnlyConfiguredLimit(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		b.Spoil[order[0]].Set(storetest.Always(storetest.Latency(900*time.Millisecond), storetest.Fail(testbed.ErrDown)))
		b.Spoil[order[1]].Set(storetest.Always(storetest.Hang()))
		b.Spoil[order[2]].Set(storetest.Always(storetest.Hang()))
		_, err := b.Locker(testbed.OneByOne, quorum.CallLimit(time.Second), quorum.TTL(1234567890)).TryAcquire(t.Context(), "k")
		if err == nil || !strings.Contains(err.Error(), "a: timed out;") || !strings.Contains(err.Error(), "c: timed out after 1s (CallLimit)") {
			t.Errorf("%v, want the timeout only for the store that had the full time", err)
		}
	})
}

func TestVoteCountsSumToStoreCount(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		order := b.QueryOrder("k")
		b.HoldAsContender("k", 3*time.Second, order[0], order[1], order[2])
		b.Spoil[order[4]].Set(storetest.Always(storetest.Fail(nil)))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		l := b.Locker()
		_, err := l.Acquire(ctx, "k")
		op := (*quorum.OpError)(nil)
		if !errors.As(err, &op) {
			t.Fatal(err)
		}
		if op.Tries < 2 || op.Took < 2*time.Second || op.Took > 2050*time.Millisecond || op.Need != 3 || op.Op != "acquire" || op.Key != "k" {
			t.Errorf("the error is %+v, want several attempts in 2s and Need = 3", *op)
		}
		sum := func(votes []quorum.Vote) (granted, contended, rest int) {
			for _, v := range votes {
				switch v.Outcome {
				case quorum.OutcomeGranted:
					granted++
				case quorum.OutcomeContended:
					contended++
				default:
					rest++
				}
			}
			return
		}
		if g, c, r := sum(op.Votes); g != 0 || c != 3 || r != 2 {
			t.Errorf("granted %d, contended %d, other %d; want 0, 3, 2", g, c, r)
		}
		lease := testbed.Must(t, l, "k")
		b.Settle()
		if g, c, r := sum(lease.Votes()); g != 4 || c != 0 || r != 1 {
			t.Errorf("after a success: granted %d, contended %d, other %d; want 4, 0, 1", g, c, r)
		}
		if got := b.EventsOf(quorum.EventAcquired); len(got) != 1 || got[0].Took <= 0 || len(got[0].Votes) != 5 {
			t.Errorf("EventAcquired = %+v, want the waiting time and five votes", got)
		}
	})
}
