//go:build linux

package main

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
	"github.com/quorumlock/quorum/internal/request"
)

func TestFailedRenewalReportsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		n := newReporter(&out)
		for range 60 {
			n.observe(quorum.Event{Kind: quorum.EventRenewFailed, Key: "job", Err: errors.New("down")})
			time.Sleep(time.Second)
		}
		if lines := strings.Count(out.String(), "\n"); lines != 6 {
			t.Errorf("a minute of failed renewals produced %d lines, want 6:\n%s", lines, &out)
		}
		for range 2 {
			n.observe(quorum.Event{Kind: quorum.EventRenewed, Key: "job"})
		}
		if n := strings.Count(out.String(), "renewal of \"job\" has recovered\n"); n != 1 {
			t.Errorf("the recovery was reported %d times, want 1", n)
		}
		n.observe(quorum.Event{Kind: quorum.EventRenewFailed, Key: "job", Votes: []quorum.Vote{{Store: "a", Err: errors.New("down again")}}})
		if !strings.Contains(out.String(), "a: down again") {
			t.Error("a failure after a success was not reported")
		}
	})
}

// A store reported by both an event and Close is printed once. Other errors from Close are printed
// unchanged.
func TestFailedReleaseIsReportedOnce(t *testing.T) {
	var out bytes.Buffer
	n := newReporter(&out)
	down := errors.New("down")
	n.observe(quorum.Event{Kind: quorum.EventReleaseFail, Key: "job", Store: "a", Err: down})
	n.observe(quorum.Event{Kind: quorum.EventReleaseFail, Key: "job", Store: "hung"})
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

func TestWaitMessageShowsHolderAgeAndExpiry(t *testing.T) {
	t.Parallel()
	set := stores(t)
	hold(t, set, "job", "--label", "the night job")
	r := begin(t, set, "run", "job", "--", "true")
	eventually(t, time.Minute, "the holder to be reported", func() bool { return strings.Contains(r.stderr.String(), "held by") })
	r.mentions(`waiting for "job"`, "expires in ")
	if text := r.stderr.String(); !regexp.MustCompile(`the night job \(.* started .*\) for `).MatchString(text) {
		t.Errorf("the message does not show the holder and how long it has held the lock:\n%s", text)
	}
}

func TestWaitersReportTheirQueuePosition(t *testing.T) {
	_, set := newRedisSet(t, 3)
	hold(t, set, "held")
	for _, position := range []string{"1", "2"} {
		begin(t, set, "run", "held", "--", "true").awaitStderr("queue position " + position)
	}
}

// Every job behind a pooler would otherwise make cron send mail.
func TestPoolerAdviceIsPrintedOnlyOnATerminal(t *testing.T) {
	for _, interactive := range []bool{false, true} {
		var out strings.Builder
		r := newReporter(&out)
		r.interactive = interactive
		r.observe(quorum.Event{Kind: quorum.EventAdvice, Store: "a", Err: request.ErrNotNotified})
		if printed := out.Len() > 0; printed != interactive {
			t.Errorf("on a terminal: %v; output: %q", interactive, &out)
		}
	}
}
