package repocheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestAffectedSelectsWhatAChangeCanBreak(t *testing.T) {
	t.Parallel()
	testserver.Integration(t) // it lists the packages of all modules
	for _, c := range []struct{ file, selected, omitted string }{
		{"internal/protocol/core/doc.go", ". ./internal/protocol/core ./internal/engine/driver ./internal/test/api/locks ./internal/test/simulation", "./cmd/quorum ./stores/redisstore redis"},
		{"internal/protocol/register/register.go", ". ./internal/protocol/register ./internal/engine/lockvalue ./internal/test/api/locks ./internal/test/simulation", "./cmd/quorum ./stores/redisstore redis"},
		{"stores/mysqlstore/doc.go", "./stores/mysqlstore ./cmd/quorum mysql", ". ./internal/test/api/locks redis"},
		{"stores/redisstore/lua/queue.lua", "./stores/redisstore ./stores/redisstore/minitest redis", "mysql"},
		{"stores/pgstore/go.mod", "./stores/pgstore ./cmd/quorum postgres", "./stores/redisstore"},
		{"config/settings_test.go", "./config", "./cmd/quorum"},
		{"docs/getting-started.md", "docs/getting-started.md", ". ./internal/test/api/locks"},
	} {
		t.Run(c.file, func(t *testing.T) {
			out, err := lowPriority(t, "scripts/affected", "--select", c.file).CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			selection := strings.Fields(string(out))
			for name := range strings.FieldsSeq(c.selected) {
				if !slices.Contains(selection, name) {
					t.Errorf("%s is not selected:\n%s", name, out)
				}
			}
			for name := range strings.FieldsSeq(c.omitted) {
				if slices.Contains(selection, name) {
					t.Errorf("%s is selected:\n%s", name, out)
				}
			}
		})
	}
}
