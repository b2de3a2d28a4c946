//go:build linux

package mysqlstore_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/quorumlock/quorum/fence"
)

// fenceTable is the manual's; see TestRulesExamplesAreTestedVerbatim.
const fenceTable = "CREATE TABLE fence (name VARBINARY(3072) PRIMARY KEY, token BIGINT NOT NULL, admitted BIGINT NOT NULL) ENGINE=InnoDB ROW_FORMAT=DYNAMIC"

func TestFenceSetupAcceptsACompleteTableWithoutTheCreatePrivilege(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, name := f.shared(t), newName()
		_, err := pool(t, n.Addr, "multiStatements=true").ExecContext(t.Context(), "CREATE DATABASE "+name+"; USE "+name+"; "+fenceTable+
			"; CREATE USER "+name+"; GRANT SELECT, INSERT, UPDATE ON fence TO "+name)
		if err != nil {
			t.Fatal(err)
		}
		db, err := sql.Open("mysql", name+"@tcp("+n.Addr+")/"+name)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		guard := newGuard(t, db, "fence")
		if err := guard.Admit(t.Context(), "report", 2); err != nil {
			t.Error(err)
		}
		if err := guard.Admit(t.Context(), "report", 1); !errors.Is(err, fence.ErrStale) {
			t.Errorf("a lower token: %v, want ErrStale", err)
		}

		n.Exec(t, "ALTER TABLE "+name+".fence DROP COLUMN admitted")
		if guard.Setup(t.Context()) == nil {
			t.Error("Setup accepted a table that lacks a column")
		}
	})
}
