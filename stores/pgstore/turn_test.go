//go:build linux

package pgstore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// acquireAfterTurn acquires r after another waiter has had a turn, which it either used or left unused.
func acquireAfterTurn(t *testing.T, s, others *pgstore.Store, r quorum.Request, missed bool) {
	t.Helper()
	holder, ahead := newRequest(r.Key, owner()), queued(r.Key)
	ahead.Claim, r.TTL = 2*time.Second, r.MaxTTL
	mustAcquire(t, others, holder)
	_, _ = others.Acquire(t.Context(), ahead)
	mustRelease(t, others, holder)
	_, err := s.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeContended)
	if !missed {
		mustAcquire(t, others, ahead)
	}
	mustRelease(t, others, ahead)
	mustAcquire(t, s, r)
}

func TestPooledReleaseExtendsOnlyTheTurnOfAnOverdueOlderClient(t *testing.T) {
	const turn = 100 * time.Millisecond
	direct, schema, p := fresh(t)
	pooled := store(t, p, pgstore.Schema(schema))
	pooled.LoseNotification()
	for name, c := range map[string]struct {
		holder                *pgstore.Store
		waited                time.Duration
		missed, older, longer bool
	}{
		"overdue":        {pooled, time.Hour, true, true, true},
		"not overdue":    {pooled, -time.Hour, true, true, false},
		"current client": {pooled, time.Hour, true, false, false},
		"no missed turn": {pooled, time.Hour, false, true, false},
		"direct holder":  {direct, time.Hour, true, true, false},
	} {
		for path, send := range map[string]func(*pgstore.TestCall){
			"fast": func(call *pgstore.TestCall) { call.Err = c.holder.Release(t.Context(), call.Request) },
			"sweeping": func(call *pgstore.TestCall) {
				c.holder.MakeSweepDue()
				call.Err = c.holder.Release(t.Context(), call.Request)
			},
			"general": func(call *pgstore.TestCall) { c.holder.SendGeneral(t.Context(), call) },
		} {
			key := name + ", " + path
			release := pgstore.TestCall{Verb: quorum.VerbRelease, Request: queued(key)}
			acquireAfterTurn(t, c.holder, direct, release.Request, c.missed)
			waiter := queuedRequest(key, owner(), time.Now().Add(-c.waited).UnixMicro())
			waiter.Claim = turn
			_, err := direct.Acquire(t.Context(), waiter)
			wantOutcome(t, err, quorum.OutcomeContended)
			if c.older {
				run(t, p, fmt.Sprintf("update %s.lock set queue[1].claim = $2 where name = $1", schema), []byte(key), turn.Microseconds())
			}
			if send(&release); release.Err != nil {
				t.Fatalf("%s: %v", key, release.Err)
			}
			micros := one[int64](t, p, fmt.Sprintf("select queue[1].claim from %s.lock where name = $1 and queue[1].turn > 0", schema), []byte(key))
			if got := time.Duration(micros) * time.Microsecond; (got > time.Second) != c.longer {
				t.Errorf("%s: the turn lasts %v", key, got)
			}
			mustAcquire(t, direct, waiter)
		}
	}
}
