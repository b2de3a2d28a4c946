package operations_test

import (
	"context"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

var update = flag.Bool("update", false, "write the files of testdata anew")

// fakes are the possible responses of a store to Acquire.
var fakes = map[string][]storetest.Fault{
	"granted":         nil,
	"error":           {storetest.Fail(nil)},
	"never sent":      {storetest.Fail(quorum.Undelivered(errors.New("dial tcp: connection refused")))},
	"contended":       {storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeContended, Clean: true})},
	"not clean":       {storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeContended})},
	"quarantined":     {storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeQuarantined, Left: time.Second})},
	"mismatch":        {storetest.Fail(testbed.Mismatch)},
	"ready":           {storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeReady})},
	"not asked":       {storetest.Fail(&quorum.RefusedError{})},
	"granted refusal": {storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeGranted})},
	"plain ErrHeld":   {storetest.Fail(quorum.ErrHeld)},
	"plain ErrLost":   {storetest.Fail(quorum.ErrLost)},
	"lost reply":      {storetest.DropReply(nil)},
	"hang":            {storetest.Hang()},
	"ignore ctx":      {storetest.Freeze()},
	"late":            {storetest.LateReply(3 * time.Second)},
	"applied late":    {storetest.LateApply(50*time.Millisecond, nil)},
	"doubled":         {storetest.Double(time.Millisecond)},
	"panic":           {storetest.Panic("ouch")},
}

func TestExactlyOneOfLeaseAndErrorIsNil(t *testing.T) {
	for name, faults := range fakes {
		for _, n := range []int{1, 3} {
			for _, cancelled := range []bool{false, true} {
				testbed.InBubble(t, n, func(t *testing.T, b *testbed.Bed) {
					if faults != nil {
						b.FaultAll(storetest.VerbAcquire, faults...)
					}
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					defer cancel()
					if cancelled {
						cancel()
					}
					l := b.Locker(quorum.TTL(2 * time.Second))
					for _, acquire := range []func() (*quorum.Lease, error){
						func() (*quorum.Lease, error) { return l.TryAcquire(ctx, "k") },
						func() (*quorum.Lease, error) { return l.Acquire(ctx, "k") },
						func() (*quorum.Lease, error) { return l.Acquire(ctx, "k", quorum.FailOnOutage()) },
						func() (*quorum.Lease, error) { return l.Acquire(ctx, "k", quorum.Wait(20*time.Millisecond)) },
					} {
						lease, err := acquire()
						if (lease == nil) == (err == nil) {
							t.Fatalf("%s, %d stores: %v, %v", name, n, lease, err)
						}
						if wins := name == "granted" || name == "doubled"; !cancelled && wins != (err == nil) {
							t.Errorf("%s, %d stores: %v, %v", name, n, lease, err)
						}
						if lease != nil && (lease.Token() < 1 || lease.Err() != nil || lease.Release(ctx) != nil) {
							t.Errorf("%s, %d stores: token %d, %v", name, n, lease.Token(), lease.Err())
						}
					}
				})
			}
		}
	}
}

// tokenlessStore grants without a token, like an unfinished store.
type tokenlessStore struct{ *memstore.Store }

func (m tokenlessStore) Acquire(context.Context, quorum.Request) (quorum.Grant, error) {
	return quorum.Grant{}, nil
}

func TestGrantWithoutTokenIsNotCounted(t *testing.T) {
	l, err := quorum.New(tokenlessStore{memstore.New("mute")})
	if err != nil {
		t.Fatal(err)
	}
	lease, err := l.TryAcquire(t.Context(), "k")
	if lease != nil || !errors.Is(err, quorum.ErrNoQuorum) || !strings.Contains(err.Error(), "without a fencing token") {
		t.Errorf("%v, %v, want ErrNoQuorum with the cause", lease, err)
	}
	if err := l.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestFailureModesHaveDistinctErrors(t *testing.T) {
	held := func(t *testing.T, b *testbed.Bed) { b.HoldAsContender("k", 30*time.Second, 0, 1, 2) }
	down := func(_ *testing.T, b *testbed.Bed) { b.FaultAll(storetest.VerbAcquire, storetest.Fail(nil)) }
	cancelled := func(ctx context.Context) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Second, cancel)
		return ctx, cancel
	}
	timed := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, time.Second)
	}
	for _, tc := range []struct {
		name    string
		fault   func(*testing.T, *testbed.Bed)
		ctx     func(context.Context) (context.Context, context.CancelFunc)
		options []quorum.Option
		want    string
	}{
		{"held, one attempt", held, context.WithCancel, []quorum.Option{quorum.Wait(0)}, "ErrHeld"},
		{"held, cancelled", held, cancelled, nil, "ErrHeld Canceled"},
		{"held, the context's time is over", held, timed, nil, "ErrHeld DeadlineExceeded"},
		{"held, the wait's limit is reached", held, context.WithCancel, []quorum.Option{quorum.Wait(time.Second)}, "ErrHeld DeadlineExceeded"},
		{"down, one attempt", down, context.WithCancel, []quorum.Option{quorum.Wait(0)}, "ErrNoQuorum"},
		{"down, FailOnOutage", down, context.WithCancel, []quorum.Option{quorum.FailOnOutage()}, "ErrNoQuorum"},
		{"down, cancelled", down, cancelled, nil, "ErrNoQuorum Canceled"},
		{"down, the wait's limit is reached", down, context.WithCancel, []quorum.Option{quorum.Wait(time.Second)}, "ErrNoQuorum DeadlineExceeded"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				tc.fault(t, b)
				ctx, cancel := tc.ctx(t.Context())
				defer cancel()
				_, err := b.Locker().Acquire(ctx, "k", tc.options...)
				if got := testbed.MatchedErrors(err); got != tc.want {
					t.Errorf("%v matches %q, want %q", err, got, tc.want)
				}
			})
		})
	}
}

func TestOutageIsNotContention(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		try := func(want string) {
			t.Helper()
			if _, err := l.TryAcquire(t.Context(), "k"); testbed.MatchedErrors(err) != want {
				t.Errorf("%v matches %q, want %q", err, testbed.MatchedErrors(err), want)
			}
		}
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(errors.New("connection refused")))
		try("ErrNoQuorum")
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(errors.New("WRONGPASS")))
		try("ErrNoQuorum")
		testbed.Healed(b)
		b.HoldAsContender("k", time.Minute, 0, 1, 2)
		try("ErrHeld")
		b.Settle()
		failed := map[string]int{}
		for _, e := range b.EventsOf(quorum.EventFailed) {
			failed[testbed.MatchedErrors(e.Err)]++
		}
		if len(failed) != 2 || failed["ErrNoQuorum"] != 2 || failed["ErrHeld"] != 1 {
			t.Errorf("events %v, want two outages and a contention", failed)
		}
	})
}

func TestMixedResponses(t *testing.T) {
	for _, tc := range []struct {
		name            string
		contended, down int // numbers of stores out of five, in query order
		order           quorum.Order
		want            string
	}{
		{"3 contended", 3, 0, quorum.AllAtOnce, "ErrHeld"},
		{"1 contended, 2 down: 2 would not have been enough", 1, 3, quorum.AllAtOnce, "ErrNoQuorum"},
		{"3 contended, 2 down", 3, 2, quorum.AllAtOnce, "ErrHeld"},
		{"2 contended, 3 down", 2, 3, quorum.AllAtOnce, "ErrNoQuorum"},
		{"3 down", 0, 3, quorum.AllAtOnce, "ErrNoQuorum"},
		{"2 contended, 2 down, one that grants", 2, 2, quorum.AllAtOnce, "ErrHeld"},
		{"1 contended, 2 down, in order: two were not asked", 1, 2, quorum.InOrder, "ErrHeld"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				order := b.QueryOrder("k")
				b.HoldAsContender("k", time.Minute, order[:tc.contended]...)
				for n, i := range order {
					// Grants come first, then contention, then failures.
					faults := []storetest.Fault{storetest.Latency(time.Duration(n+2) * time.Millisecond)}
					if n >= tc.contended+tc.down {
						faults[0] = storetest.Latency(time.Millisecond)
					}
					if n >= tc.contended && n < tc.contended+tc.down {
						faults = append(faults, storetest.Fail(nil))
					}
					b.Spoil[i].Set(storetest.Always(faults...))
				}
				_, err := b.Locker(quorum.AskOrder(tc.order)).TryAcquire(t.Context(), "k")
				if testbed.MatchedErrors(err) != tc.want {
					t.Errorf("%v matches %q, want %q", err, testbed.MatchedErrors(err), tc.want)
				}
			})
		})
	}
}

var fraction = regexp.MustCompile(`\.[0-9]{1,3}s more`)

func TestErrorTexts(t *testing.T) {
	var got strings.Builder
	for _, tc := range errorCases {
		synctest.Test(t, func(t *testing.T) {
			b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
			err := tc.provoke(t, b)
			if err == nil {
				t.Fatalf("%s: no error", tc.name)
			}
			text := err.Error()
			if len(text) > 1024 || strings.ContainsAny(text, "\n\r") || !utf8.ValidString(text) {
				t.Errorf("%s: %d bytes, want one line of at most 1024: %q", tc.name, len(text), text)
			}
			if testbed.MatchedErrors(err) != tc.matches {
				t.Errorf("%s: %v matches %q, want %q", tc.name, err, testbed.MatchedErrors(err), tc.matches)
			}
			if tc.cause != nil && !errors.Is(err, tc.cause) {
				t.Errorf("%s: the store client's error is not found in %v", tc.name, err)
			}
			// Backoff delays are random.
			fmt.Fprintf(&got, "%s:\n  %s\n", tc.name, fraction.ReplaceAllString(text, ".xxxs more"))
		})
	}
	const file = "testdata/errors.golden"
	if *update {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("the messages are\n%s\nwant\n%s\nrun go test -run %s -update . and review the difference", got.String(), want, t.Name())
	}
}

func TestErrorForAnElapsedQuarantine(t *testing.T) {
	over := &quorum.RefusedError{Outcome: quorum.OutcomeQuarantined}
	if want := "quarantined after possible data loss until enough other stores respond"; over.Error() != want {
		t.Errorf("%q, want %q", over, want)
	}
}

// errorCases are the failures whose messages are in testdata/errors.golden.
var errorCases = []struct {
	name    string
	provoke func(t *testing.T, b *testbed.Bed) error
	matches string
	cause   error // of the store's client
}{
	{"held", func(t *testing.T, b *testbed.Bed) error {
		b.HoldAsContender("report:2026-11", 20*time.Second, 0, 1, 2)
		return testbed.ErrorOf(b.Locker().TryAcquire(t.Context(), "report:2026-11"))
	}, "ErrHeld", nil},
	{"held until the wait is over", func(t *testing.T, b *testbed.Bed) error {
		b.HoldAsContender("k", 20*time.Second, 0, 1, 2)
		return testbed.ErrorOf(b.Locker().Acquire(t.Context(), "k", quorum.Wait(time.Second)))
	}, "ErrHeld DeadlineExceeded", nil},
	{"all stores down", func(t *testing.T, b *testbed.Bed) error {
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown))
		return testbed.ErrorOf(b.Locker(testbed.OneByOne).TryAcquire(t.Context(), "k"))
	}, "ErrNoQuorum", testbed.ErrDown},
	{"stores down until cancelled", func(t *testing.T, b *testbed.Bed) error {
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.ErrDown))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		return testbed.ErrorOf(b.Locker(testbed.OneByOne).Acquire(ctx, "k"))
	}, "ErrNoQuorum Canceled", testbed.ErrDown},
	{"one of each", func(t *testing.T, b *testbed.Bed) error {
		order := b.QueryOrder("k")
		b.HoldAsContender("k", 20*time.Second, order[0])
		b.Spoil[order[1]].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Hang()))
		b.Spoil[order[2]].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(testbed.ErrDown)))
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		return testbed.ErrorOf(b.Locker(quorum.AskOrder(quorum.AllAtOnce)).TryAcquire(ctx, "k"))
	}, "DeadlineExceeded", testbed.ErrDown},
	{"a long key and long words of a store", func(t *testing.T, b *testbed.Bed) error {
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(errors.New(strings.Repeat("very long\nwords ", 50))))
		return testbed.ErrorOf(b.Locker(testbed.OneByOne).TryAcquire(t.Context(), strings.Repeat("schlüssel ", 40)))
	}, "ErrNoQuorum", nil},
	{"an ended context", func(t *testing.T, b *testbed.Bed) error {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		return testbed.ErrorOf(b.Locker().Acquire(ctx, "k"))
	}, "Canceled", nil},
	{"another set", func(t *testing.T, b *testbed.Bed) error {
		b.FaultAll(storetest.VerbAcquire, storetest.Fail(testbed.Mismatch))
		return testbed.ErrorOf(b.Locker(testbed.OneByOne).Acquire(t.Context(), "k"))
	}, "ErrMismatch", nil},
	{"too slow", func(t *testing.T, b *testbed.Bed) error {
		order := b.QueryOrder("k")
		b.Spoil[order[0]].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateReply(1985*time.Millisecond)))
		b.Spoil[order[1]].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateReply(1985*time.Millisecond)))
		b.Spoil[order[2]].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(testbed.ErrDown)))
		return testbed.ErrorOf(b.Locker(quorum.TTL(2*time.Second), quorum.CallLimit(2*time.Second)).Acquire(t.Context(), "k"))
	}, "ErrExpired", nil},
	{"in quarantine", func(t *testing.T, b *testbed.Bed) error {
		for _, m := range b.Memory {
			m.Restart(true)
		}
		b.FaultAll(storetest.VerbAcquire, storetest.Latency(time.Microsecond)) // the Locker first learns that the stores were used
		return testbed.ErrorOf(b.Locker().TryAcquire(t.Context(), "k"))
	}, "ErrNoQuorum", nil},
	{"closed", func(t *testing.T, b *testbed.Bed) error {
		l := b.Locker()
		if err := l.Close(t.Context()); err != nil {
			return nil
		}
		return testbed.ErrorOf(l.Acquire(t.Context(), "k"))
	}, "ErrClosed", nil},
	{"a key that is no key", func(t *testing.T, b *testbed.Bed) error {
		return testbed.ErrorOf(b.Locker().Acquire(t.Context(), "a\x00b"))
	}, "ErrInvalidKey", nil},
	{"extension while stores are down", func(t *testing.T, b *testbed.Bed) error {
		lease := testbed.Must(t, b.Locker(), "k")
		b.Settle()
		b.FaultAll(storetest.VerbExtend, storetest.Fail(testbed.ErrDown))
		return lease.Extend(t.Context(), 20*time.Second)
	}, "ErrNoQuorum", testbed.ErrDown},
	{"release while stores are down", func(t *testing.T, b *testbed.Bed) error {
		lease := testbed.Must(t, b.Locker(), "k")
		b.Settle()
		b.FaultAll(storetest.VerbRelease, storetest.Fail(testbed.ErrDown))
		return lease.Release(t.Context())
	}, "ErrNoQuorum", testbed.ErrDown},
	{"lost", func(t *testing.T, b *testbed.Bed) error {
		lease := testbed.Must(t, b.Locker(quorum.NoRenew()), "k")
		<-lease.Context().Done()
		return withTokenOne(lease.Err())
	}, "ErrLost", nil},
}

// withTokenOne replaces the token, which depends on the date, by 1.
func withTokenOne(err error) error {
	lost := (*quorum.LostError)(nil)
	if !errors.As(err, &lost) || lost.Token < 1 {
		return err
	}
	return &quorum.LostError{Key: lost.Key, Token: 1, Reason: lost.Reason}
}

func TestOneUnreachableMember(t *testing.T) {
	for name, cause := range map[string]error{
		"connection refused": &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED},
		"unknown host":       &net.DNSError{Err: "no such host", Name: "store3", IsNotFound: true},
		"TLS error":          x509.UnknownAuthorityError{},
	} {
		t.Run(name, func(t *testing.T) {
			for third := range 3 {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					b.Spoil[third].Set(storetest.Always(storetest.Fail(cause)))
					lease := testbed.Must(t, b.Locker(), "k")
					status, err := b.Locker().Inspect(t.Context(), "k")
					if err != nil || status.Verdict != quorum.VerdictHeld {
						t.Errorf("Inspect = %+v, %v, want held", status, err)
					}
					if err := lease.Extend(t.Context(), 20*time.Second); err != nil {
						t.Errorf("Extend: %v", err)
					}
					if err := lease.Release(t.Context()); err != nil {
						t.Errorf("Release: %v", err)
					}
				})
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					b.Set = testbed.MustCombine(t, quorum.Unanimous(), b.Members()...)
					b.Spoil[third].Set(storetest.Always(storetest.Fail(cause)))
					start := time.Now()
					_, err := b.Locker().TryAcquire(t.Context(), "k")
					testbed.Within(t, "a unanimous attempt", time.Since(start), 0, 50*time.Millisecond)
					if testbed.MatchedErrors(err) != "ErrNoQuorum" || !strings.Contains(err.Error(), cause.Error()[:20]) {
						t.Errorf("unanimous: %v, want ErrNoQuorum with the store's error", err)
					}
					b.Settle()
					b.CheckEmpty("k")
				})
			}
		})
	}
}

func TestOwnerIDIsNeverExposed(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(2 * time.Second))
		var things []any
		keep := func(err error) {
			for e := err; e != nil; e = errors.Unwrap(e) {
				things = append(things, e)
			}
			things = append(things, err)
		}
		lease := testbed.Must(t, l, "k")
		_, err := l.TryAcquire(t.Context(), "k")
		keep(err)
		b.FaultAll(storetest.VerbExtend, storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeNotHeld}))
		keep(lease.Extend(t.Context(), 3*time.Second))
		b.FaultAll(storetest.VerbRelease, storetest.Hang())
		keep(lease.Release(t.Context()))
		b.FaultAll(storetest.VerbAcquire, storetest.Panic("ouch"))
		_, err = l.TryAcquire(t.Context(), "k2")
		keep(err)
		things = append(things, lease.Votes(), lease.Context())
		b.Settle()
		for _, e := range b.AllEvents() {
			things = append(things, e)
		}
		ids := map[quorum.OwnerID]bool{}
		for _, sp := range b.Spoil {
			for _, c := range sp.Log(nil) {
				ids[c.Request.Owner.ID] = true
				things = append(things, c, c.Request, &c.Request, c.Request.Owner, c.Request.Owner.ID, c.Err)
			}
		}
		for id := range ids {
			for _, thing := range things {
				for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d"} {
					if text := fmt.Sprintf(verb, thing); showsID(text, id) {
						t.Fatalf("%s of a %T shows the owner: %s", verb, thing, text)
					}
				}
			}
		}
		if len(ids) < 3 || len(things) < 20 {
			t.Errorf("only %d owners and %d values were checked", len(ids), len(things))
		}
	})
}

// showsID reports whether a text contains at least half of an ID, in hexadecimal digits, as
// a list of numbers or as raw bytes.
func showsID(text string, id quorum.OwnerID) bool {
	for _, half := range [][]byte{id[:8], id[8:]} {
		decimal := strings.Trim(fmt.Sprint(half), "[]")
		for _, form := range []string{fmt.Sprintf("%x", half), fmt.Sprintf("%X", half), decimal,
			strings.Trim(fmt.Sprintf("%#v", half)[7:], "{}"), string(half)} {
			if strings.Contains(text, form) {
				return true
			}
		}
	}
	return false
}
