package repocheck

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// Dependencies are a cost to users, who must update and audit every module in their `go list -m all`.

func TestFootprint(t *testing.T) {
	t.Parallel()
	testserver.Integration(t)
	for _, c := range []struct {
		name              string
		modules, packages []string
		maxModules        int // limit for `go list -m all`, including the consumer itself
	}{
		{"core", []string{"."}, []string{".", "stores/memstore", "stores/filestore"}, 4},
		{"core and Redis", []string{".", "stores/redisstore"}, []string{".", "stores/redisstore"}, 15},
		{"core and etcd", []string{".", "stores/etcdstore"}, []string{".", "stores/etcdstore"}, 81},       // required by the etcd client
		{"core and Kubernetes", []string{".", "stores/kubestore"}, []string{".", "stores/kubestore"}, 77}, // required by client-go
		{"core and DynamoDB", []string{".", "stores/dynamostore"}, []string{".", "stores/dynamostore"}, 21},
		{"core and MongoDB", []string{".", "stores/mongostore"}, []string{".", "stores/mongostore"}, 22},
		{"core and MySQL", []string{".", "stores/mysqlstore"}, []string{".", "stores/mysqlstore"}, 8},
		{"core and PostgreSQL", []string{".", "stores/pgstore"}, []string{".", "stores/pgstore"}, 19},
		{"core and SQLite", []string{".", "stores/sqlitestore"}, []string{".", "stores/sqlitestore"}, 29}, // required by the pure Go SQLite driver
	} {
		t.Run(c.name, func(t *testing.T) {
			code := "package consumer\n"
			for _, p := range c.packages {
				code += fmt.Sprintf("\nimport _ %q\n", strings.TrimSuffix(rootModule+"/"+p, "/."))
			}
			required := map[string]string{}
			for _, m := range c.modules {
				required[strings.TrimSuffix(rootModule+"/"+m, "/.")] = absolute(t, m)
			}
			dir := consumer(t, required, map[string]string{"consumer.go": code})
			modules := strings.Fields(goTool(t, dir, "list", "-m", "-f", "{{.Path}}", "all"))
			t.Logf("%d modules: %s", len(modules), strings.Join(modules, " "))
			if len(modules) > c.maxModules {
				t.Errorf("a consumer gets %d modules, more than %d: %s", len(modules), c.maxModules, strings.Join(modules, " "))
			}
			if soak.Pick(false, true) { // it compiles all modules again
				goTool(t, dir, "build", "./...")
			}
		})
	}
}

func TestRootModuleHasMinimalRequirements(t *testing.T) {
	var mod struct {
		Require []struct{ Path string }
	}
	if err := json.Unmarshal([]byte(goTool(t, ".", "mod", "edit", "-json")), &mod); err != nil {
		t.Fatal(err)
	}
	for _, r := range mod.Require {
		if !slices.Contains([]string{"golang.org/x/sync", "pgregory.net/rapid"}, r.Path) {
			t.Errorf("go.mod requires %s: move the package that needs it to a separate module", r.Path)
		}
	}
}
