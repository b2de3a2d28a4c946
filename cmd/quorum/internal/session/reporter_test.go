package session

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/request"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestFailedRenewalReportsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		n := NewReporter(&out)
		for range 60 {
			n.Observe(quorum.Event{Kind: quorum.EventRenewFailed, Key: "job", Err: errors.New("down")})
			time.Sleep(time.Second)
		}
		if lines := strings.Count(out.String(), "\n"); lines != 6 {
			t.Errorf("a minute of failed renewals produced %d lines, want 6:\n%s", lines, &out)
		}
		for range 2 {
			n.Observe(quorum.Event{Kind: quorum.EventRenewed, Key: "job"})
		}
		if n := strings.Count(out.String(), "renewal of \"job\" has recovered\n"); n != 1 {
			t.Errorf("the recovery was reported %d times, want 1", n)
		}
		n.Observe(quorum.Event{Kind: quorum.EventRenewFailed, Key: "job", Votes: []quorum.Vote{{Store: "a", Err: errors.New("down again")}}})
		if !strings.Contains(out.String(), "a: down again") {
			t.Error("a failure after a success was not reported")
		}
	})
}

// A store reported by both an event and Close is printed once. Other errors from Close are printed
// unchanged.
func TestFailedReleaseIsReportedOnce(t *testing.T) {
	var out bytes.Buffer
	n := NewReporter(&out)
	down := errors.New("down")
	n.Observe(quorum.Event{Kind: quorum.EventReleaseFail, Key: "job", Store: "a", Err: down})
	n.Observe(quorum.Event{Kind: quorum.EventReleaseFail, Key: "job", Store: "hung"})
	n.reportClose(nil)
	n.reportClose(errors.Join(context.DeadlineExceeded, &quorum.OpError{Op: "close", Key: "job", Need: 2, Votes: []quorum.Vote{
		{Store: "a", Outcome: quorum.OutcomeUnknown, Err: down},
		{Store: "b", Outcome: quorum.OutcomeGranted},
		{Store: "c", Outcome: quorum.OutcomeUndelivered, Err: down},
	}}))
	n.reportClose(errors.Join(down))
	want := `quorum: cannot release "job" in store a, where it will expire after its TTL: down
quorum: cannot release "job" in store hung, where it will expire after its TTL: no response
quorum: cannot release "job" in store c, where it will expire after its TTL: down
quorum: down
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

// Every job behind a pooler would otherwise make cron send mail.
func TestPoolerAdviceIsPrintedOnlyOnATerminal(t *testing.T) {
	for _, interactive := range []bool{false, true} {
		var out strings.Builder
		r := NewReporter(&out)
		r.interactive = interactive
		r.Observe(quorum.Event{Kind: quorum.EventAdvice, Store: "a", Err: request.ErrNotNotified})
		if printed := out.Len() > 0; printed != interactive {
			t.Errorf("on a terminal: %v; output: %q", interactive, &out)
		}
	}
}

func TestWaitMessageNamesTheCurrentHolder(t *testing.T) {
	const current = `^held by current \(.*\) for 2s, expires in 28s unless renewed, queue position 3$`
	for name, c := range map[string]struct {
		rejectedBy string
		holders    int // several are readers
		want       string
	}{
		"after a reserved turn":   {"", 1, current},
		"after an earlier holder": {"earlier", 1, current},
		"among readers":           {"earlier", 2, current},
		"during a handover":       {"earlier", 0, `^held by earlier, expires in 1s unless renewed, queue position 3$`},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := memstore.New("a", memstore.WithClock(clock.Go()))
			locker, err := quorum.New(store, quorum.WithClock(clock.Go()), quorum.TTL(30*time.Second), quorum.Label("current"))
			if err != nil {
				t.Fatal(err)
			}
			defer locker.Close(t.Context())
			var options []quorum.Option
			if c.holders > 1 {
				options = append(options, quorum.Shared())
			}
			for range c.holders {
				if _, err := locker.Acquire(t.Context(), "job", options...); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(2 * time.Second)
			e := quorum.Event{Key: "job", Err: quorum.ErrHeld, Label: c.rejectedBy, Left: time.Second, Place: 3}
			if got := NewReporter(nil).waitReason(t.Context(), locker, e); !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("%s: got %q, want a match of %s", name, got, c.want)
			}
		})
	}
}

func TestWaitMessageIgnoresLeftoverVotes(t *testing.T) {
	// Each letter is the owner and label of one store's vote. The owners r and s are readers.
	for _, c := range []struct {
		verdict                        quorum.Verdict
		owner, votes, rejectedBy, want string
	}{
		{quorum.VerdictHeld, "a", "aab", "b", "a"},
		{quorum.VerdictHeld, "a", "aar", "", "a"},
		{quorum.VerdictHeld, "readers", "rrb", "b", "r"},
		{quorum.VerdictHeld, "readers", "rrs", "s", "r"},
		{quorum.VerdictHeld, "readers", "srr", "", "r"},
		{quorum.VerdictHeld, "readers", "rsrs", "r", "r"},
		{quorum.VerdictHeld, "readers", "rsrs", "s", "s"},
		{quorum.VerdictUnknown, "", "ab", "a", "a"},
		{quorum.VerdictUnknown, "", "ab", "", ""},
		{quorum.VerdictFree, "", "b", "", ""},
	} {
		status := &quorum.Status{Verdict: c.verdict, Owner: c.owner}
		for owner := range strings.SplitSeq(c.votes, "") {
			vote := quorum.Holder{Owner: owner, Label: owner, Mode: quorum.ModeExclusive, Since: time.Unix(1, 0)}
			if owner == "r" || owner == "s" {
				vote.Mode = quorum.ModeShared
			}
			status.Stores = append(status.Stores, quorum.StoreStatus{State: quorum.State{Holders: []quorum.Holder{vote}}})
		}
		if got, found := blockingVote(status, c.rejectedBy); got.Label != c.want || found != (c.want != "") {
			t.Errorf("%+v: got %q, %v", c, got.Label, found)
		}
	}
}

func TestServeReportsFailedReleasesOnceForEachStore(t *testing.T) {
	var stderr strings.Builder
	r := &Reporter{Stderr: &stderr, ManyKeys: true}
	for _, key := range []string{"first", "second"} {
		r.reportUnreleased(key, "a", nil)
		r.reportUnreleased(key, "b", nil)
	}
	if text := stderr.String(); strings.Count(text, "\n") != 2 {
		t.Errorf("got %q, want two lines", text)
	}
}
