//go:build linux

package mysqlstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

func TestRejectedLoginIsPaused(t *testing.T) {
	t.Parallel()
	n := mariaDB.shared(t)
	user, dsn := account(t, n, newName(), "")
	n.Exec(t, "GRANT ALL ON locks.* TO "+user)
	acceptance.PausesLogins(t, mysqlstore.Opener(),
		func(password string) string { return strings.Replace(dsn, "hunter2", password, 1) },
		func(password string) { n.Exec(t, "ALTER USER "+user+" IDENTIFIED BY '"+password+"'") })
}

func TestSecondUserReplacesTheFirstWhileALockIsHeld(t *testing.T) {
	n, table := mariaDB.shared(t), newName()
	setUp(t, open(t, at(n.Addr, table)))
	blue, from := account(t, n, table, "")
	green, to := account(t, n, table, "")
	n.Exec(t, fmt.Sprintf(grant, table, blue))
	n.Exec(t, fmt.Sprintf(grant, table, green))
	s, rotate := acceptance.OpenRotatable(t, mysqlstore.Opener(), from)
	r := newRequest("k")
	acceptance.MustAcquire(t, voting(t, s.(*mysqlstore.Store)), r)
	rotate(to)
	n.Exec(t, "DROP USER "+blue)
	acceptance.AwaitRenewal(t, s, r)
}
