//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestEachRejectionOfAMissingSchemaLeadsToTheRightCommand(t *testing.T) {
	t.Parallel()
	postgres, maria := testserver.Postgres(t), testserver.MariaDB(t)
	set, added := postgres.URL()+"&name=a", maria.DSN()+"?name=b"
	wantRejection := func() {
		t.Helper()
		run(t, set, "run", "key", "--", "true").expect(exit.Outage).mentions("#initializing-new-servers", "run quorum doctor")
		run(t, set, "status", "--json").expect(exit.Outage).output(`"no_schema"`)
	}
	wantRejection()
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "key", "--", "true").expect(0)

	refused := run(t, set, "change", "--new-store", set, "--new-store", added, "apply").expect(exit.Outage)
	if text := refused.stderr.String(); !strings.Contains(text, "run quorum doctor") || strings.Contains(text, "#initializing-new-servers") {
		t.Errorf("want only the advice to run quorum doctor:\n%s", text)
	}
	run(t, set, "doctor", "--new-store", set, "--new-store", added).mentions("store b: created the lock tables")
	run(t, set, "change", "--new-store", set, "--new-store", added, "joining").expect(0)

	postgres.Exec("drop schema quorum cascade")
	wantRejection()
	run(t, set, "doctor").mentions("store a: created the lock tables")
	run(t, set, "run", "--try", "key", "--", "true").expect(exit.Outage).mentions("quarantined")
}
