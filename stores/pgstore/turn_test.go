//go:build linux

package pgstore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestPooledReleaseLengthensOnlyTheTurnOfAnOverdueOlderClient(t *testing.T) {
	const turn = 100 * time.Millisecond
	direct, schema, p := fresh(t)
	pooled := store(t, p, pgstore.Schema(schema))
	pooled.LoseNotification()
	for name, c := range map[string]struct {
		holder        *pgstore.Store
		waited        time.Duration
		older, longer bool
	}{
		"overdue":        {pooled, time.Hour, true, true},
		"not overdue":    {pooled, -time.Hour, true, false},
		"current client": {pooled, time.Hour, false, false},
		"direct holder":  {direct, time.Hour, true, false},
	} {
		for path, send := range map[string]func(*pgstore.TestCall){
			"fast":    func(call *pgstore.TestCall) { call.Err = c.holder.Release(t.Context(), call.Request) },
			"general": func(call *pgstore.TestCall) { c.holder.SendGeneral(t.Context(), call) },
		} {
			key := name + ", " + path
			release := pgstore.TestCall{Verb: quorum.VerbRelease, Request: newRequest(key, owner())}
			mustAcquire(t, c.holder, release.Request)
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
