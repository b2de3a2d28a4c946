//go:build linux

package main

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
)

// A loaded machine stalls a process for seconds, so no test may rely on the default call limit of
// one second, or on the survival of a lease that is shorter than shortTTL.
const (
	// testCallLimit is the value of callLimitVariable in all tests. The CLI scales its other timeouts,
	// and those of the Redis client, to match. A test that needs a call to time out passes --call-limit.
	testCallLimit     = 10 * time.Second
	callLimitVariable = "QUORUM_CALL_LIMIT"
	// shortTTL is for tests that wait for a lease or a quarantine to expire while they hold a lock.
	// quorum run keeps such a lease through a stall of more than four seconds.
	shortTTL = testCallLimit
)

// shortLeases are the flags of quorum run for shortTTL.
var shortLeases = []string{"--max-ttl", shortTTL.String(), "--ttl", shortTTL.String()}

// environment returns the environment for quorum with args, and with the stores in set unless that
// is empty. It lowers the call limit to any TTL in args, because the CLI rejects a higher one.
func environment(set string, args ...string) []string {
	env := os.Environ()
	if set != "" {
		env = append(env, storeset.Variable+"="+set)
	}
	limit := testCallLimit
	for i := 1; i < len(args); i++ {
		if ttl, err := time.ParseDuration(args[i]); err == nil && ttl > 0 && ttl < limit && slices.Contains([]string{"--ttl", "--max-ttl", "--new-max-ttl"}, args[i-1]) {
			limit = ttl
			env = append(env, callLimitVariable+"="+limit.String()) // the last value applies
		}
	}
	return env
}

// runUndisturbed is like run for a command that has to use a short timeout, such as --wait. It repeats
// the command while it reports an outage, which a stall may have caused.
func runUndisturbed(t *testing.T, set string, args ...string) *running {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		if r := run(t, set, args...); r.code != exit.Outage || time.Now().After(end) {
			return r
		}
	}
}

// defaultLimit restores the default call limit, for commands whose pauses grow with it, and for
// tests of the default.
const defaultLimit = "--call-limit=0"

// shortJob returns the arguments that run true once, with shortLeases. args end with the key.
func shortJob(args ...string) []string {
	return slices.Concat([]string{"run", "--try"}, shortLeases, args, []string{"--", "true"})
}
