//go:build linux

package pgstore_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// The server requires client certificates.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Postgres(t, testserver.PostgresMutualTLS(c), testserver.PostgresDurable())
	admin := pool(t, "postgres://postgres@"+node.Addr+"/postgres?sslmode=require&sslcert="+c.Admin.Cert+"&sslkey="+c.Admin.Key)
	run(t, admin, "create role client login")
	run(t, admin, "grant create on database postgres to client")
	dsn := "postgres://client@" + node.Addr + "/postgres?name=a&sslmode="
	files := func(ca string, client testserver.KeyPair) string {
		return "verify-full&sslrootcert=" + ca + "&sslcert=" + client.Cert + "&sslkey=" + client.Key
	}
	acceptance.MutualTLS{
		Opener: pgstore.Opener(),
		Good:   dsn + files(c.CA, c.Client),
		Bad: map[string]string{
			dsn + files(c.OtherCA, c.Client):        "the client does not trust the authority",
			dsn + "verify-full&sslrootcert=" + c.CA: "the server asks for a client certificate",
			dsn + files(c.CA, c.Expired):            "the client's certificate has expired",
			dsn + "disable":                         "the server rejected the user",
			strings.Replace(dsn, node.Addr, shared(t).Addr, 1) + files(c.CA, c.Client): "the server does not speak TLS on this port",
		},
	}.Run(t)
	t.Run("an implied sslmode is explained", func(t *testing.T) {
		host, _, _ := strings.Cut(node.Addr, ":")
		for rejected, want := range map[string]string{
			urlOf(shared(t).Addr): "sslmode=disable",
			urlOf(strings.Replace(node.Addr, host, "other.test", 1)) + "&hostaddr=" + host: "sslmode=verify-ca",
		} {
			s := acceptance.MustOpen(t, pgstore.Opener(), strings.Replace(rejected, "sslmode=disable", "sslrootcert="+c.CA, 1))
			if err := s.(*pgstore.Store).Setup(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Setup = %v, want an error that mentions %s", err, want)
			}
		}
	})
	t.Run("the key is missing during a rotation", func(t *testing.T) {
		link := filepath.Join(t.TempDir(), "key")
		if err := os.Symlink(c.Client.Key, link); err != nil {
			t.Fatal(err)
		}
		s := acceptance.MustOpen(t, pgstore.Opener(), dsn+files(c.CA, testserver.KeyPair{Cert: c.Client.Cert, Key: link}))
		if err := os.Remove(link); err != nil {
			t.Fatal(err)
		}
		if err := s.(*pgstore.Store).Setup(t.Context()); err != nil {
			t.Error(err)
		}
	})
	for _, c := range []struct {
		mode   string
		warned bool
	}{{files(c.CA, c.Client), false}, {"prefer&sslrootcert=" + c.CA, true}} {
		set, err := quorum.Open(t.Context(), []string{dsn + c.mode}, pgstore.Opener())
		if err != nil {
			t.Fatal(err)
		}
		if advice := fmt.Sprint(set.Members()[0].(*pgstore.Store).Advice()); strings.Contains(advice, "without TLS") != c.warned {
			t.Errorf("%s: unexpected advice %s", c.mode, advice)
		}
		_ = set.Close()
	}
}

// The test withholds one documented permission at a time.
func TestEachDocumentedPermissionIsNeeded(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/stores/postgresql.md")
	if err != nil {
		t.Fatal(err)
	}
	const documented = "`USAGE` on the schema, `SELECT`, `INSERT` and `UPDATE` on its tables, `DELETE` on `lock` and `value`"
	if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), documented) {
		t.Errorf("docs/stores/postgresql.md does not contain %q", documented)
	}
	owner, p := pool(t, shared(t).URL()), pool(t, as(t, "lacking"))
	permissions := []struct{ right, on string }{{"usage", "schema %s"}}
	for _, table := range []string{"lock", "record", "value"} {
		for _, right := range []string{"select", "insert", "update", "delete"} {
			if right != "delete" || table != "record" {
				permissions = append(permissions, struct{ right, on string }{right, "table %s." + table})
			}
		}
	}
	for _, without := range permissions {
		if without.right == "delete" && without.on == "table %s.lock" {
			continue // only cleanup needs it
		}
		schema := newSchema()
		store(t, owner, pgstore.Schema(schema))
		for _, p := range permissions {
			if p != without {
				run(t, owner, fmt.Sprintf("grant "+p.right+" on "+p.on+" to lacking", schema))
			}
		}
		s, err := pgstore.New("a", p, pgstore.Schema(schema))
		if err != nil {
			t.Fatal(err)
		}
		kind, name, _ := strings.Cut(fmt.Sprintf(without.on, schema), " ")
		want := "permission denied for " + kind + " " + strings.TrimPrefix(name, schema+".")
		if text := acceptance.CollectErrors(t, s); !strings.Contains(text, want) || !strings.Contains(text, strings.ToUpper(without.right)) {
			t.Errorf("without %v: got %s, want it to contain %q", without, text, want)
		}
	}
}
