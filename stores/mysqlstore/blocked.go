package mysqlstore

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file names the cause of a timeout if another session has locked the table. During a mysqldump without
// --single-transaction, every write hangs, and its caller would see only "deadline exceeded". Halfway through its
// timeout, a request therefore asks the server, on another connection, whether statements are waiting for such a lock.
// If so, it fails slightly early, with an error that says so.

const (
	// waitingQuery finds a statement on the table that waits for a table lock or the global read lock. An
	// account needs no privilege to see its own sessions.
	waitingQuery = "SELECT 1 FROM information_schema.processlist WHERE db = DATABASE() AND state LIKE 'Waiting for %%lock' AND INSTR(info, '`%s`') LIMIT 1"
	probeEvery   = time.Second
)

var errBlocked = errors.New("timed out")

// untilBlocked returns a context that ends a tenth before the deadline of ctx if the table is blocked. The
// server's own error takes a second, like the default CallLimit, and no one reads an error after the deadline.
func (t *table) untilBlocked(ctx context.Context) (_ context.Context, stop func()) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	limit := time.Until(deadline)
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit/2, func() { // exits when stop is called, or before the deadline
		early, release := context.WithDeadline(ctx, deadline.Add(-limit/10))
		defer release()
		t.probe(early)
		<-early.Done()
		if recent(t.blocked.Load()) {
			cancel(errBlocked)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// probe asks the server whether the table is blocked, unless that is known or was just asked.
func (t *table) probe(ctx context.Context) {
	last := t.probed.Load()
	if recent(t.blocked.Load()) || (last != nil && time.Since(*last) < probeEvery) {
		return
	}
	if !t.probed.CompareAndSwap(last, new(time.Now())) {
		return
	}
	// The slow request reports its own error.
	_, _ = t.takeTurn(ctx, func(ctx context.Context, s *session) (result, error) {
		rows, err := s.send(ctx, s.transaction(nil, fmt.Sprintf(waitingQuery, t.name)))
		if len(rows) > 0 {
			t.blocked.Store(new(time.Now()))
		}
		return result{}, err
	})
}

// explainTimeout returns the error of a step that ctx has ended, with the cause that another request found.
func (t *table) explainTimeout(ctx context.Context, step string) error {
	cause := ctx.Err()
	if context.Cause(ctx) == errBlocked {
		cause = errBlocked
	}
	err := fmt.Errorf("%s: %w", step, cause)
	if recent(t.blocked.Load()) {
		return t.explainBlocked(err)
	}
	return err
}
