//go:build linux

package pgstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestOnlyInitAndSetupCreateTheSchema(t *testing.T) {
	t.Parallel()
	schema, p := newSchema(), pool(t, shared(t).URL())
	acceptance.MissingSchema{
		Store:  acceptance.MustOpen(t, pgstore.Opener(), shared(t).URL()+"&allow_volatile=true&schema="+schema),
		Exists: func() bool { return one[bool](t, p, "select to_regnamespace($1) is not null", schema) },
		Drop:   func() { run(t, p, "drop schema "+schema+" cascade") },
	}.Run(t)
}

// An added column would stop the logical replication of the database.
func TestLocksLeaveAnOlderSchemaUnchanged(t *testing.T) {
	t.Parallel()
	schema, p := withoutRestoreCheck(t)
	dropFastPaths(t, p, schema)
	objects := func() int {
		return one[int](t, p, `select (select count(*) from pg_proc where pronamespace = $1::text::regnamespace) +
			(select count(*) from pg_attribute where attrelid = ($1 || '.record')::regclass)`, schema)
	}
	before := objects()
	s := acceptance.MustOpen(t, pgstore.Opener(), shared(t).URL()+"&schema="+schema).(*pgstore.Store)
	useNewKeys(t, s, 2, 10)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if after := objects(); after != before || !warnsOfDumps(s) {
		t.Errorf("%d functions and columns became %d, and Advice = %q; want no change and a warning", before, after, s.Advice())
	}
}

func TestSetupRejectsASchemaThatHasLostItsLockTable(t *testing.T) {
	t.Parallel()
	s, schema, p := fresh(t)
	run(t, p, fmt.Sprintf("drop table %s.lock cascade", schema))
	if err := s.Setup(t.Context()); err == nil || !strings.Contains(err.Error(), "drop only quorum's tables") {
		t.Errorf("Setup = %v, want advice that spares other tables in the schema", err)
	}
}
