//go:build linux

package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestAlsoStartsOverAfterLosingAKeyWhileItWaits(t *testing.T) {
	t.Parallel()
	for name, flag := range map[string]string{"unlimited": "--label=waiter", "limited": "--wait=10m"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			set := stores(t)
			holder := hold(t, set, "b")
			waiter := begin(t, set, "run", flag, "--ttl", shortTTL.String(), "--also", "b", "a", "--", "sh", "-c", "exit 3")
			eventually(t, time.Minute, "the wait for the second key", func() bool { return strings.Contains(waiter.stderr.String(), `waiting for "b"`) })
			run(t, set, "force", "--yes", "a").expect(0)
			eventually(t, time.Minute, "the waiter to notice", func() bool {
				return ended(waiter) || strings.Contains(waiter.stderr.String(), "starting over")
			})
			holder.signal(syscall.SIGTERM)
			waiter.expect(3)
		})
	}
}

func TestAlsoRejectsAMaxHoldWithinTheMargin(t *testing.T) {
	t.Parallel()
	run(t, stores(t), "run", "--max-hold=25s", "--ttl=1m", "--margin=30s", "--also=b", "a", "--", "true").
		expect(exit.Usage).mentions("--max-hold (25s)", "was not started")
}
