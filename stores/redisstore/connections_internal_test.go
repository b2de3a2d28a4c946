package redisstore

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestOneStallCountsAsOneFailure(t *testing.T) {
	var support lingerSupport
	beforeStall := time.Now().Add(-time.Second)
	for range 2 * maxFailures {
		support.noteFailure(causeHeldUp, beforeStall)
	}
	if support.pausing() {
		t.Error("requests that failed together have paused the fast handover")
	}
	for range maxFailures - 1 {
		support.noteFailure(causeHeldUp, time.Now())
	}
	if !support.pausing() {
		t.Error("consecutive failures have not paused the fast handover")
	}
}

func TestSlowConnectionTestRejectsOnlyTheCallsThatWaitedForIt(t *testing.T) {
	var connections trust
	ended := time.Now()
	connections.lastTest.Store(ended.UnixNano())
	connections.testTook.Store(int64(time.Hour))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := connections.checkTimeLeft(ctx, ended.Add(-time.Second)); err == nil {
		t.Error("a call that waited for the test may be sent with less than a round trip left")
	}
	if err := connections.checkTimeLeft(ctx, ended.Add(time.Second)); err != nil {
		t.Errorf("a later call is rejected: %v", err)
	}
}

func TestBatchIsResentOnlyIfTheScriptSkippedIt(t *testing.T) {
	for reply, want := range map[any]error{nil: errNoReply, "": errNotInBatch, "\n": errNotInBatch} {
		b := scriptBatch{cmd: redis.NewCmd(t.Context()), calls: []*call{{opcode: 'a'}, {opcode: 'r'}}}
		b.cmd.SetVal(reply)
		b.distribute()
		for _, c := range b.calls {
			if c.resend != (reply != nil) || !errors.Is(c.err, want) {
				t.Errorf("after the reply %q, resend = %v with the error %v; want %v", reply, c.resend, c.err, want)
			}
		}
	}
}
