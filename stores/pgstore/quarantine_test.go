//go:build linux

package pgstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// durableServer starts a server with fsync on, as in production.
func durableServer(t *testing.T, options ...testserver.PostgresOption) (*testserver.PostgresNode, *pgstore.Store, *pgxpool.Pool) {
	t.Helper()
	node := testserver.Postgres(t, append(options, testserver.PostgresConfig("fsync = on"))...)
	p := pool(t, node.URL())
	s := store(t, p)
	acceptance.DeclareNew(t, s, brief("", quorum.Owner{}))
	return node, s, p
}

// untilResponse retries call until the server responds.
func untilResponse(t *testing.T, what string, call func() error) error {
	t.Helper()
	var err error
	await(t, what, func() bool {
		err = call()
		return quorum.OutcomeOf(err) != quorum.OutcomeUnknown && quorum.OutcomeOf(err) != quorum.OutcomeUndelivered
	})
	return err
}

func TestRestartLosesNoData(t *testing.T) {
	t.Parallel()
	node, s, _ := durableServer(t)
	warm := brief("", quorum.Owner{})
	token := int64(0)
	for _, how := range []struct {
		name string
		down func()
	}{{"killed", node.Stop}, {"restarted", func() {}}} {
		mustAcquire(t, s, brief("warm", owner()))
		r := brief("k", owner())
		await(t, "the lock to be free", func() bool {
			g, err := s.Acquire(t.Context(), r)
			token = g.Token
			return err == nil
		})
		how.down()
		node.Restart()
		err := untilResponse(t, "the server to respond", func() error {
			_, err := s.ReadStep(t.Context(), warm)
			return err
		})
		if step, again := s.ReadStep(t.Context(), warm); err != nil || again != nil || step.Quarantine != "" {
			t.Fatalf("%s: %+v, %v, %v; want no quarantine", how.name, step, err, again)
		}
		next := newRequest("k", owner())
		await(t, "the vote to expire", func() bool {
			g, err := s.Acquire(t.Context(), next)
			if err == nil && g.Token != token+1 {
				t.Errorf("%s: token %d is out of sequence after %d", how.name, g.Token, token)
			}
			return err == nil
		})
		mustRelease(t, s, next)
	}
}

func TestRestartWithoutFsyncIsQuarantined(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	s := store(t, pool(t, node.URL()))
	acceptance.DeclareNew(t, s, brief("", quorum.Owner{}))
	token := mustAcquire(t, s, brief("k", owner())).Token
	if advice := s.Advice(); len(advice) != 1 || !strings.Contains(advice[0], "fsync is off") {
		t.Errorf("Advice = %q, want a warning about fsync", advice)
	}
	node.Restart()
	err := untilResponse(t, "the server to respond", func() error {
		_, err := s.Acquire(t.Context(), brief("k", owner()))
		return err
	})
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	endQuarantine(t, s)
	if g := mustAcquire(t, s, brief("k", owner())); g.Token <= token {
		t.Errorf("token %d is out of sequence after %d", g.Token, token)
	}
}

// wantIncomplete checks that the store reports its values as incomplete.
func wantIncomplete(t *testing.T, s *pgstore.Store) {
	t.Helper()
	if _, complete := swap(t, s, brief("k", quorum.Owner{}), "", ""); complete {
		t.Error("a store that may have lost values reports them as complete")
	}
}

// endQuarantine waits for the quarantine period to elapse, and ends it as in a single-store set.
func endQuarantine(t *testing.T, s *pgstore.Store) {
	t.Helper()
	acceptance.EndQuarantine(t, s, brief("", quorum.Owner{}), quorum.Raise{Alone: true})
}

func TestStalledServerGivesUnknownOutcome(t *testing.T) {
	t.Parallel()
	node, s, _ := durableServer(t)
	r := brief("k", owner())
	var err error
	for r.Limit = 500 * time.Millisecond; r.Limit < time.Minute; r.Limit *= 4 {
		mustAcquire(t, s, brief("warm "+r.Limit.String(), owner()))
		node.Stall()
		_, err = s.Acquire(t.Context(), r)
		node.Resume()
		if quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
			break // on a loaded machine, the request may not have been sent
		}
	}
	wantOutcome(t, err, quorum.OutcomeUnknown)
	r.Limit = 10 * time.Second
	err = untilResponse(t, "the server to respond", func() error {
		_, err := s.Acquire(t.Context(), r)
		return err
	})
	if err != nil {
		t.Errorf("retry of the same attempt: %v", err)
	}
}

// A standby rejects every request. After promotion it is quarantined, because it may lack votes
// that the primary acknowledged.
func TestStandbyRejectsAndPromotionIsQuarantined(t *testing.T) {
	t.Parallel()
	primary, s, p := durableServer(t, testserver.PostgresConfig("wal_level = replica", "max_wal_senders = 4"))
	token := mustAcquire(t, s, brief("k", owner())).Token
	complete(t, s, brief("k", quorum.Owner{}))
	standby := testserver.Postgres(t, testserver.StandbyOf(primary), testserver.PostgresConfig("fsync = on"))
	q := pool(t, standby.URL())
	other, err := pgstore.New("a", q)
	if err != nil {
		t.Fatal(err)
	}
	r := brief("k", owner())
	_, acquired := other.Acquire(t.Context(), r)
	_, extended := other.Extend(t.Context(), r)
	released := other.Release(t.Context(), r)
	_, read := other.ReadStep(t.Context(), r)
	_, _, swapped := other.SwapValue(t.Context(), r, "", "")
	for verb, err := range map[string]error{"acquire": acquired, "extend": extended, "release": released, "read step": read, "value": swapped} {
		if quorum.OutcomeOf(err) != quorum.OutcomeUndelivered || !strings.Contains(err.Error(), "standby") {
			t.Errorf("%s on a standby = %v, want an undelivered error that mentions the standby", verb, err)
		}
	}
	lsn := one[string](t, p, "select pg_current_wal_flush_lsn()::text")
	await(t, "replication", func() bool {
		return one[bool](t, q, "select pg_last_wal_replay_lsn() >= $1::text::pg_lsn", lsn)
	})
	primary.Stop()
	standby.Promote()
	wantIncomplete(t, other)
	_, err = other.Acquire(t.Context(), brief("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	endQuarantine(t, other)
	wantIncomplete(t, other)
	var g quorum.Grant
	await(t, "the old vote to expire", func() bool {
		g, err = other.Acquire(t.Context(), brief("k", owner()))
		return err == nil
	})
	if g.Token <= token {
		t.Errorf("token %d after the promotion is not above %d", g.Token, token)
	}
	if !strings.HasSuffix(g.Server, "/00000002") {
		t.Errorf("server = %s, want the second timeline", g.Server)
	}
}

func TestRestoredBackupIsSeenAndQuarantined(t *testing.T) {
	t.Parallel()
	node, s, _ := durableServer(t)
	mustAcquire(t, s, brief("k", owner()))
	complete(t, s, brief("k", quorum.Owner{}))
	disk := node.CopyDisk()
	r := brief("k2", owner())
	err := untilResponse(t, "the server to respond", func() error {
		_, err := s.Acquire(t.Context(), r)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		mustAcquire(t, s, brief(fmt.Sprint("later-", i), owner()))
	}
	for i := range 2 { // restoring the same backup again starts a new quarantine
		node.RestartFrom(disk)
		if i == 0 {
			_ = untilResponse(t, "the server to respond", func() error {
				_, _, err := s.SwapValue(t.Context(), brief("k", quorum.Owner{}), "", "")
				return err
			})
			wantIncomplete(t, s)
		}
		err = untilResponse(t, "the server to respond", func() error {
			_, err := s.Acquire(t.Context(), brief("k2", owner()))
			return err
		})
		rejected := (*quorum.RefusedError)(nil)
		if !errors.As(err, &rejected) || rejected.Outcome != quorum.OutcomeQuarantined {
			t.Fatalf("Acquire after restore %d = %v, want quarantined", i+1, err)
		}
	}
	endQuarantine(t, s)
	wantIncomplete(t, s)
	mustAcquire(t, s, brief("k3", owner()))
	// Having seen the state before the restore must not start a second quarantine.
	if step, err := s.ReadStep(t.Context(), brief("", quorum.Owner{})); err != nil || step.Quarantine != "" {
		t.Errorf("ReadStep after recovery = %+v, %v; want no quarantine", step, err)
	}
}

// advance moves a clock that stopClock has stopped.
func advance(t testing.TB, p *pgxpool.Pool, schema string, d time.Duration) {
	t.Helper()
	run(t, p, fmt.Sprintf("update %s.time set now = now + %d", schema, d.Microseconds()))
}

// A short-lived client cannot measure for itself how long a quarantine has been overdue.
func TestNewClientLearnsHowLongAQuarantineIsOverdue(t *testing.T) {
	_, schema, p := fresh(t)
	stopClock(t, p, schema)
	declareDataLoss(t, p, schema)
	for _, want := range []time.Duration{0, 0, maxTTL, 2 * maxTTL} {
		step, err := store(t, p, pgstore.Schema(schema)).ReadStep(t.Context(), newRequest("", quorum.Owner{}))
		if err != nil || step.Overdue != want {
			t.Errorf("ReadStep = %+v, %v; want Overdue %v", step, err, want)
		}
		advance(t, p, schema, maxTTL)
	}
}

func TestQuarantineAfterARestartCountsFromServerStart(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t) // fsync is off
	p := pool(t, node.URL())
	const uptime = time.Second
	r := newRequest("k", owner())
	for _, schema := range []string{"acquire", "read", "clock"} {
		acceptance.DeclareNew(t, store(t, p, pgstore.Schema(schema)), r)
	}
	run(t, p, "update clock.record set boot = boot + 3600000000") // as if the clock were an hour behind after the restart
	node.Restart()
	p.Reset()
	await(t, "the server's uptime to reach a second", func() bool {
		return one[float64](t, p, "select extract(epoch from now() - pg_postmaster_start_time())") > uptime.Seconds()
	})
	_, err := store(t, p, pgstore.Schema("acquire")).Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	for schema, wantCredit := range map[string]bool{"acquire": true, "read": true, "clock": false} {
		if _, err := store(t, p, pgstore.Schema(schema)).ReadStep(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		length := time.Duration(one[int64](t, p, "select ends - boot from "+schema+".record")) * time.Microsecond
		if length < maxTTL || (length < maxTTL+uptime) != wantCredit {
			t.Errorf("%s: the quarantine ends %v after the server's start, and MaxTTL is %v", schema, length, maxTTL)
		}
	}
}

// An idle server may replace one whose votes are still held.
func TestIdleServerCannotSkipItsQuarantine(t *testing.T) {
	t.Parallel()
	schema, p := newSchema(), pool(t, shared(t).URL())
	s, r := store(t, p, pgstore.Schema(schema)), newRequest("k", quorum.Owner{})
	stopClock(t, p, schema)
	advance(t, p, schema, time.Hour)
	step, err := s.ReadStep(t.Context(), r)
	if err != nil || step.Unused || step.Left != maxTTL {
		t.Fatalf("ReadStep = %+v, %v; want a full quarantine", step, err)
	}
	wantOutcome(t, s.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Alone: true, Unused: true}), quorum.OutcomeQuarantined)
}

func declareDataLoss(t testing.TB, p *pgxpool.Pool, schema string) {
	t.Helper()
	if err := store(t, p, pgstore.Schema(schema)).Raise(t.Context(), newRequest("", quorum.Owner{}), quorum.Raise{Forgotten: true}); err != nil {
		t.Fatal(err)
	}
}
