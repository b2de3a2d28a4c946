//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// deployment is a healthy server that has not been initialized.
type deployment struct {
	admin    string        // the DSN of an account with all permissions
	restart  func()        // restarts the server without losing data
	restrict func() string // adds an account with only the necessary permissions, and returns its DSN
	// quarantined is set if clients cannot tell a clean restart from one that lost votes.
	quarantined bool
}

func redisDeployment(t *testing.T) deployment {
	node := testserver.Redis(t, testserver.RedisConfig("appendonly yes"))
	return deployment{
		admin:   "redis://" + node.Addr + "?name=a",
		restart: func() { node.Terminate(); node.Restart() },
		restrict: func() string {
			// These are the documented rules, without those for the fast handover.
			const rules = `acl setuser locks on >secret ~{quorum}:* +evalsha +script|load +watch +unwatch +info +select
				+time +get +set +mget +del +pexpire +pttl +@hash +@sortedset +publish +scan +subscribe +unsubscribe +ping
				resetchannels &{quorum}:wake:* &{quorum}:waiter:* &__keyspace@*__:*`
			var command []any
			for word := range strings.FieldsSeq(rules) {
				command = append(command, word)
			}
			configureRedis(t, node, command...)
			return "redis://locks:secret@" + node.Addr + "?name=a"
		},
		quarantined: true,
	}
}

func postgresDeployment(t *testing.T) deployment {
	node := testserver.Postgres(t, testserver.PostgresConfig("fsync = on"))
	admin := node.URL() + "&name=a"
	return deployment{
		admin:   admin,
		restart: func() { node.Terminate(); node.Restart() },
		restrict: func() string {
			node.Exec(
				"create role locks login",
				"grant usage on schema quorum to locks",
				"grant select, insert, update on all tables in schema quorum to locks",
				"grant delete on quorum.lock, quorum.value to locks",
				// The schema lacks this optional function, and the account cannot add it.
				"drop function quorum.ticket_v3",
			)
			return strings.Replace(admin, "postgres@", "locks@", 1)
		},
	}
}

// Cron mails whatever a job prints, and monitoring alerts on the exit code of quorum doctor.
func TestHealthyDeploymentIsQuiet(t *testing.T) {
	t.Parallel()
	for name, deploy := range map[string]func(*testing.T) deployment{"Redis": redisDeployment, "PostgreSQL": postgresDeployment} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := deploy(t)
			maxTTL := "--max-ttl=" + shortTTL.String()
			job := []string{"run", maxTTL, "--ttl=" + shortTTL.String(), "--wait=1m", "job", "--", "true"}
			wantQuiet := func(when, dsn string) {
				t.Helper()
				if r := run(t, dsn, job...).expect(0); r.stdout.String()+r.stderr.String() != "" {
					t.Errorf("%s: quorum run printed:\n%s%s", when, r.stdout, r.stderr)
				}
				if r := run(t, dsn, "doctor", maxTTL); r.code != 0 {
					t.Errorf("%s: quorum doctor: code %d, want 0\n%s%s", when, r.code, r.stdout, r.stderr)
				}
			}
			run(t, d.admin, "init", "--yes", maxTTL).expect(0)
			wantQuiet("after init", d.admin)
			d.restart()
			if d.quarantined {
				run(t, d.admin, job...).expect(0) // waits for the end of the quarantine, and says so
			}
			wantQuiet("after a clean restart", d.admin)
			wantQuiet("with a restricted account", d.restrict())
		})
	}
}
