//go:build linux

package pgstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/recorded"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "postgresql*", func(t *testing.T, r recorded.Recording) {
		schema, p := newSchema(), pool(t, shared(t).URL())
		exec := func(statements string) {
			if _, err := p.Exec(t.Context(), strings.ReplaceAll(statements, " quorum", " "+schema)); err != nil {
				t.Fatal(err)
			}
		}
		for _, item := range r.Items {
			exec(item[0])
		}
		s := store(t, p, pgstore.Schema(schema))
		exec(fmt.Sprintf("create or replace function quorum.clock() returns bigint language sql as 'select %d'", r.Time().UnixMicro()))
		exec("update quorum.record set server = quorum.server(), boot = quorum.boot(), home = tableoid") // a copy counts as data loss
		r.Check(t, s)
	})
}
