//go:build linux

package pgstore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// briefly returns an initialized store in a new schema, whose quarantines are short.
func briefly(t *testing.T) (s *pgstore.Store, schema string, p *pgxpool.Pool) {
	t.Helper()
	schema, p = newSchema(), pool(t, shared(t).URL())
	s = store(t, p, pgstore.Schema(schema))
	acceptance.DeclareNew(t, s, brief("", quorum.Owner{}))
	return s, schema, p
}

func TestRestoredDumpIsQuarantined(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"--clean", "--data-only"} {
		t.Run(kind, func(t *testing.T) {
			running, schema, p := briefly(t)
			complete(t, running, brief("k", quorum.Owner{}))
			dump := shared(t).Dump(t, "--schema", schema, kind)
			token := mustAcquire(t, running, brief("k", owner())).Token
			for _, s := range []*pgstore.Store{running, withoutSetup(t, p, schema)} {
				run(t, p, fmt.Sprintf("truncate %[1]s.lock, %[1]s.value", schema))
				shared(t).Restore(t, dump)
				if state, err := s.Inspect(t.Context(), brief("k", owner())); err != nil || !state.Quarantine {
					t.Errorf("Inspect = %+v, %v; want a quarantine", state, err)
				}
				_, err := s.Acquire(t.Context(), brief("k", owner()))
				wantOutcome(t, err, quorum.OutcomeQuarantined)
				acceptance.EndQuarantine(t, s, brief("", quorum.Owner{}), quorum.Raise{Alone: true, Ceiling: token})
				wantIncomplete(t, s)
				previous := token
				if token = mustAcquire(t, s, brief("k", owner())).Token; token <= previous {
					t.Errorf("token %d after the restore is not above %d", token, previous)
				}
			}
		})
	}
}

func TestRequestsDoNotDisturbARestoreInProgress(t *testing.T) {
	t.Parallel()
	s, schema, p := briefly(t)
	var sections []string
	for _, section := range []string{"pre-data", "data", "post-data"} {
		sections = append(sections, shared(t).Dump(t, "--schema", schema, "--section", section))
	}
	run(t, p, "drop schema "+schema+" cascade")
	for _, section := range sections[:2] {
		shared(t).Restore(t, section)
		if _, err := s.Acquire(t.Context(), brief("k", owner())); err == nil || !strings.Contains(err.Error(), "finish the restore") {
			t.Errorf("Acquire = %v, want an error that names the restore", err)
		}
	}
	shared(t).Restore(t, sections[2])
	_, err := s.Acquire(t.Context(), brief("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

// A migration tool installs a schema from such a dump.
func TestSchemaWithoutDataWorksLikeANewOne(t *testing.T) {
	t.Parallel()
	_, schema, p := fresh(t)
	shared(t).Restore(t, shared(t).Dump(t, "--schema", schema, "--schema-only", "--clean"))
	s := withoutSetup(t, pool(t, limitedUser(t, p, schema)), schema)
	declareNew(t, s)
	useNewKeys(t, s, 1, 1)
	wantNoAdviceAbout(t, s, "dump")
}

func TestMaintenanceIsNotARestore(t *testing.T) {
	t.Parallel()
	s, schema, p := fresh(t)
	run(t, p, fmt.Sprintf("vacuum full %[1]s.record, %[1]s.lock", schema))
	useNewKeys(t, s, 1, 1)
}

// withoutRestoreCheck returns an initialized schema that lacks sql/v4.
func withoutRestoreCheck(t *testing.T) (schema string, p *pgxpool.Pool) {
	t.Helper()
	schema, p = newSchema(), pool(t, shared(t).URL())
	s := withoutSetup(t, p, schema)
	if _, err := p.Exec(t.Context(), s.SetupWithoutRestoreCheck()); err != nil {
		t.Fatal(err)
	}
	declareNew(t, s)
	return schema, p
}

func warnsOfDumps(s *pgstore.Store) bool {
	return slices.ContainsFunc(s.Advice(), func(text string) bool { return strings.Contains(text, "restored dump") })
}

func TestRestoreCheckIsAddedWhileOtherRolesUseTheSchema(t *testing.T) {
	t.Parallel()
	schema, p := withoutRestoreCheck(t)
	admin := schema + "_admin"
	limited := store(t, pool(t, limitedUser(t, p, schema)), pgstore.Schema(schema))
	if !warnsOfDumps(limited) {
		t.Errorf("Advice = %q, want a warning about dumps", limited.Advice())
	}
	adminURL := as(t, admin)
	run(t, p, "grant postgres to "+admin)
	run(t, p, "alter default privileges for role "+admin+" revoke execute on functions from public")
	held := newRequest("k", owner())
	mustAcquire(t, limited, held)

	upgrading := acceptance.MustOpen(t, pgstore.Opener(), adminURL+"&schema="+schema).(*pgstore.Store)
	acceptance.SetUp(t, upgrading)
	wantNoAdviceAbout(t, upgrading, "dump")
	reader := newRequest("read", owner())
	reader.Mode = quorum.ModeShared
	if mustAcquire(t, limited, reader); warnsOfDumps(limited) {
		t.Errorf("after the upgrade, Advice = %q", limited.Advice())
	}
	acceptance.MustExtend(t, limited, held)

	shared(t).Restore(t, shared(t).Dump(t, "--schema", schema, "--clean"))
	_, err := limited.Acquire(t.Context(), newRequest("other", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

func TestUpgradeDoesNotWaitForARunningDump(t *testing.T) {
	t.Parallel()
	schema, p := withoutRestoreCheck(t)
	holdLocks(t, p, fmt.Sprintf("lock table %s.record in access share mode", schema))
	s := store(t, p, pgstore.Schema(schema))
	useNewKeys(t, s, 1, 1)
	if !warnsOfDumps(s) {
		t.Errorf("Advice = %q, want a warning about dumps", s.Advice())
	}
}
