//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestVolatileServerIsHealthyButRunsNoJob(t *testing.T) {
	t.Parallel()
	set := "redis://" + testserver.Redis(t, testserver.RedisConfig("appendonly no")).Addr + "?name=a"
	run(t, set, "init", "--yes").expect(0)
	r := run(t, set, "run", "--once", "v1", "job", "--", "echo", "ran")
	r.expect(exit.Usage)
	if text := r.stderr.String(); r.stdout.String() != "" || !strings.Contains(text, "CONFIG SET appendonly yes") || strings.Contains(text, "--min-hold") {
		t.Errorf("the job printed %q, and the error is %q", r.stdout, text)
	}
	run(t, set, "doctor").expect(0).output("--once jobs and lock values are rejected")

	set += "&allow_volatile=true"
	run(t, set, "run", "--once", "v1", "job", "--", "echo", "ran").expect(0).output("ran")
	run(t, set, "doctor").expect(0).output("--once jobs and lock values can be recorded")
}

func TestDoctorCannotTellWhetherAServerThatHidesItsSettingsIsVolatile(t *testing.T) {
	t.Parallel()
	const user = "user app on >secret ~* &* +@all -info +info|server +info|memory +info|replication"
	set := "redis://app:secret@" + testserver.Redis(t, testserver.RedisConfig("appendonly no", user)).Addr + "?name=a"
	run(t, set, "init", "--yes").expect(0)
	run(t, set, "run", "--once", "v1", "job", "--", "echo", "ran").expect(0).output("ran")
	r := run(t, set, "doctor").expect(0)
	if r.output("cannot tell"); strings.Contains(r.stdout.String(), "can be recorded") {
		t.Errorf("doctor vouches for the server:\n%s", r.stdout)
	}
}

func TestStatusAndDoctorReportThatTheOnlyStoreMayHaveGoneBack(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("appendonly yes", "appendfsync always"))
	set := "redis://" + node.Addr + "?name=a"
	run(t, set, "init", "--yes", recoveryFlag).expect(0)
	completeJobs(t, set, 1)
	earlier := node.CopyDisk()
	completeJobs(t, set, 2)
	node.RestartFrom(earlier)
	run(t, set, "run", recoveryFlag, "--ttl", shortTTL.String(), "--wait", "1m", "plain", "--", "true").expect(0) // ends the quarantine
	run(t, set, "status", recoveryFlag).expect(0).output("may have gone back to an earlier state")
	run(t, set, "doctor", recoveryFlag).expect(0).output("may have gone back to an earlier state")
}
