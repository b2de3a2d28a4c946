//go:build unix

package mongostore_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

func TestAccessControl(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	server := testserver.NewSecureMongoDB(t, certs)
	root := connect(t, "mongodb://root:root@"+server.Addr())
	dsn := func(login, collection string) string {
		return "mongodb://" + login + "@" + server.Addr() + "/locks?collection=" + collection
	}
	listing := bson.M{"resource": bson.M{"db": "locks", "collection": ""}, "actions": bson.A{"listCollections"}}
	addUser := func(t *testing.T, user, collection string, actions ...string) string {
		privilege := bson.M{"resource": bson.M{"db": "locks", "collection": collection}, "actions": actions}
		check(t, root.RunCommand(t.Context(), bson.D{{Key: "createRole", Value: user}, {Key: "privileges", Value: bson.A{privilege, listing}}, {Key: "roles", Value: bson.A{}}}).Err())
		check(t, root.RunCommand(t.Context(), bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: "s3cr@t"}, {Key: "roles", Value: bson.A{user}}}).Err())
		return dsn(user+":s3cr%40t", collection)
	}
	documented := []string{"find", "insert", "update", "remove"}

	t.Run("the documented privileges suffice", func(t *testing.T) {
		page, err := os.ReadFile("../../docs/stores/mongodb.md")
		if list := `actions: ["` + strings.Join(documented, `", "`) + `"]`; err != nil || !strings.Contains(string(page), list) {
			t.Errorf("the manual does not contain %s: %v", list, err)
		}
		app := addUser(t, "app", "quorum", documented...)
		acceptance.BasicOperations(t, func() quorum.Store { return open(t, app) })
		d := mongostore.NewDriver(connect(t, app).Collection("quorum"))
		check(t, d.Delete(t.Context(), "test.a", mustPut(t, d, "test.a", "1", "")))
	})
	t.Run("a read-only user can inspect", func(t *testing.T) {
		writer, reader := addUser(t, "writer", "shared", documented...), addUser(t, "reader", "shared", "find")
		acceptance.ReadOnlyAccount(t, open(t, writer), open(t, reader))
		version := mustPut(t, mongostore.NewDriver(root.Collection("shared")), "test.a", "1", "")
		if item, _ := eventuallyGet(t, mongostore.NewDriver(connect(t, reader).Collection("shared")), "test.a"); item.Version != version {
			t.Errorf("Get = %v, want version %s", item, version)
		}
	})
	t.Run("errors have remedies and no secrets", func(t *testing.T) {
		for dsn, want := range map[string]string{
			dsn("app:wr0ng", "quorum"):             "check the user, the password and authSource",
			addUser(t, "other", "a", "find") + "b": "find, insert, update and remove on locks.ab",
			server.DSN():                           "log in as a user",
		} {
			_, err := open(t, dsn).Acquire(t.Context(), request("job"))
			wantError(t, err, fs.ErrPermission, want)
			acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
			if text := err.Error(); strings.Contains(text, "wr0ng") || strings.Contains(text, "s3cr") || strings.Contains(text, "lsid") {
				t.Errorf("%v shows a password or a command", err)
			}
		}
	})
	t.Run("a user who could not detect a restore gets no lock", func(t *testing.T) {
		blind := addUser(t, "blind", "blind", documented...)
		check(t, root.RunCommand(t.Context(), bson.D{{Key: "revokePrivilegesFromRole", Value: "blind"}, {Key: "privileges", Value: bson.A{listing}}}).Err())
		_, err := open(t, blind).Acquire(t.Context(), request("job"))
		wantError(t, err, fs.ErrPermission, "listCollections on its database")
	})
	t.Run("a password can be rotated", func(t *testing.T) {
		s, rotate := acceptance.OpenRotatable(t, mongostore.Opener(), addUser(t, "old", "rotated", documented...))
		r := request("job")
		acceptance.DeclareNew(t, s.(quorum.HighWater), r)
		acceptance.MustAcquire(t, s, r)
		rotate(dsn("new:s3cr%40t", "rotated"))
		acceptance.MustExtend(t, s, r) // although the new user does not exist yet
		addUser(t, "new", "rotated", documented...)
		check(t, root.RunCommand(t.Context(), bson.M{"dropUser": "old"}).Err())
		acceptance.AwaitRenewal(t, s, r)
	})
	t.Run("a rejected login is paused", func(t *testing.T) {
		addUser(t, "paused", "paused", documented...)
		acceptance.PausesLogins(t, mongostore.Opener(),
			func(password string) string { return dsn("paused:"+password, "paused") },
			func(password string) {
				check(t, root.RunCommand(t.Context(), bson.D{{Key: "updateUser", Value: "paused"}, {Key: "pwd", Value: password}}).Err())
			})
	})
	t.Run("TLS", func(t *testing.T) {
		base, client := addUser(t, "tls", "tls", documented...), "&cert="+certs.Client.Cert+"&key="+certs.Client.Key
		const quick = "&serverSelectionTimeoutMS=300"
		acceptance.MutualTLS{Opener: mongostore.Opener(), Good: base + "&cacert=" + certs.CA + client, Bad: map[string]string{
			base + quick + "&cacert=" + certs.OtherCA + client: "specify its CA file",
			base + quick + "&tls=true":                         "specify its CA file",
			base + quick + "&cacert=" + certs.CA:               "no primary is reachable",
		}}.Run(t)

		wantCause(t, base+"&cacert="+certs.OtherCA+client, "specify its CA file")

		native := "&tlsCAFile=" + certs.CA + "&tlsCertificateFile=" + certs.Client.Cert + "&tlsPrivateKeyFile=" + certs.Client.Key
		awaitInspection(t, open(t, dsn("root:root", "native")+"&authSource=admin"+native))

		ca := filepath.Join(t.TempDir(), "ca")
		check(t, os.Symlink(certs.OtherCA, ca))
		s := open(t, dsn("root:root", "replaced")+"&authSource=admin&cacert="+ca+client+quick)
		_, err := s.(quorum.Inspector).Inspect(t.Context(), request("job"))
		wantError(t, err, nil, "no primary is reachable")
		check(t, os.Remove(ca))
		check(t, os.Symlink(certs.CA, ca))
		awaitInspection(t, s)
	})
}
