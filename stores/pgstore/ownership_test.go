//go:build linux

package pgstore_test

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestOwnerOfTheTablesOwnsWhatOtherRolesInstall(t *testing.T) {
	t.Parallel()
	admin := pool(t, shared(t).URL())
	for name, prepare := range map[string]func(schema, visitor string){
		"functions are missing":      func(schema, _ string) { dropFastPaths(t, admin, schema) },
		"the value table is missing": func(schema, _ string) { run(t, admin, fmt.Sprintf("drop table %s.value", schema)) },
		"the role owns a function": func(schema, visitor string) {
			run(t, admin, fmt.Sprintf("alter function %s.ticket_v3 owner to %s", schema, visitor))
		},
	} {
		schema := newSchema()
		ownerURL, visitor := as(t, schema), schema+"_visitor"
		visitorPool := pool(t, as(t, visitor))
		run(t, admin, fmt.Sprintf("grant %s to %s", schema, visitor))
		run(t, admin, fmt.Sprintf("create schema %[1]s authorization %[1]s", schema))
		declareNew(t, store(t, pool(t, ownerURL), pgstore.Schema(schema)))
		prepare(schema, visitor)
		run(t, visitorPool, fmt.Sprintf("create function %s.release_v2() returns int language sql as 'select 1'", schema))

		s := store(t, visitorPool, pgstore.Schema(schema))
		useNewKeys(t, s, 1, 1)
		if hints := s.Hints(); len(hints) > 0 {
			t.Errorf("%s: unexpected hints %q", name, hints)
		}
		owned := one[string](t, admin, `select coalesce(string_agg(pg_describe_object(classid, objid, objsubid), ', '), '')
			from pg_shdepend where refobjid = $1::text::regrole`, visitor)
		if want := "function " + schema + ".release_v2()"; owned != want {
			t.Errorf("%s: %q depend on the role, want only the application's %s", name, owned, want)
		}
	}
}

func TestRoleOutsideTheOwnerInstallsNoFunction(t *testing.T) {
	t.Parallel()
	_, schema, p := fresh(t)
	url := limitedUser(t, p, schema)
	run(t, p, fmt.Sprintf("grant create on schema %[1]s to %[1]s", schema))
	run(t, p, fmt.Sprintf("grant all on %[1]s.lock to %[1]s with grant option", schema))
	dropFastPaths(t, p, schema)
	s := store(t, pool(t, url), pgstore.Schema(schema))
	if n := one[int](t, p, "select count(*) from pg_proc where proowner = $1::text::regrole", schema); n > 0 || len(s.Hints()) != 2 {
		t.Errorf("the role owns %d functions, and the hints are %q; want no function and two hints", n, s.Hints())
	}
}
