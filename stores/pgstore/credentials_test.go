//go:build linux

package pgstore_test

import (
	"context"
	"net/url"
	"os"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestRotatedDSNAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	admin := pool(t, node.URL())
	if err := os.WriteFile(one[string](t, admin, "show hba_file"), []byte("host all postgres all trust\nhost all app all scram-sha-256\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	node.Restart()
	admin.Reset()
	run(t, admin, "create role app login superuser password 'old'")
	declareNew(t, store(t, admin))
	s, rotate := acceptance.OpenRotatable(t, pgstore.Opener(), "postgres://app:old@"+node.Addr+"/postgres")
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	run(t, admin, "alter role app password 'n+w'")
	rotate("postgres://app@" + node.Addr + "/postgres?password=n+w")
	// The store's background work may open a connection with the new password at any time.
	ended := one[string](t, admin, `select string_agg(pid::text, ',') filter (where pg_terminate_backend(pid))
		from pg_stat_activity where usename = 'app'`)
	await(t, "the connections to end", func() bool {
		return one[int](t, admin, "select count(*) from pg_stat_activity where pid in ("+ended+")") == 0
	})
	acceptance.AwaitRenewal(t, s, r)
}

func TestOnlyTheLoginOfADSNRotates(t *testing.T) {
	const dsn = "postgres://app.blue:secret@db/locks?name=a"
	ctx, sources := credentials.Collect(t.Context())
	set, err := quorum.Open(ctx, []string{dsn}, pgstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	for to, want := range map[string]bool{
		"postgres://app.blue:other@db/locks?name=a": true, "postgres://app.green:secret@db/locks?name=a": true,
		dsn + "&user=other": false, dsn + "&service=other": false, dsn + "&schema=other": false,
	} {
		if got := sources["a"].Rotates(dsn, to); got != want {
			t.Errorf("Rotates(%s) = %v, want %v", to, got, want)
		}
	}
	if source := sources["a"]; source.Identity(dsn) == source.Identity("postgres://app.green:secret@db/locks?name=a") {
		t.Error("two users have the same identity, although a pooler may route them to different databases")
	}
}

// New connections take all their settings from a rotated DSN, which would lack the wrapper's changes.
func TestDSNThatAnOpenerRewritesIsNotRotated(t *testing.T) {
	wrapper := pgstore.Opener()
	wrapper.Open = func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		rewritten := *dsn
		rewritten.Path += "_staging"
		rewritten.RawQuery += "&sslmode=verify-full"
		return pgstore.Opener().Open(ctx, &rewritten)
	}
	const from, to = "postgres://app:old@db/locks?name=a", "postgres://app:new@db/locks?name=a"
	ctx, sources := credentials.Collect(t.Context())
	set, err := quorum.Open(ctx, []string{from}, wrapper)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	if source := sources["a"]; source.Rotates(from, to) {
		before := source.DSN()
		source.Rotate(to)
		t.Errorf("a rotation replaced %s with %s", before, source.DSN())
	}
}
