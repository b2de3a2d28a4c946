//go:build linux

package main

import (
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestShortMaxHoldMattersOnlyIfTheCommandIsDue(t *testing.T) {
	t.Parallel()
	set := stores(t)
	run(t, set, "run", "--tick=1", "job", "--", "true").expect(0)
	run(t, set, "run", "--max-hold=2s", "--tick=1", "job", "--", "true").expect(0)
	acquire(t, set, "key")
	run(t, set, "run", "--max-hold=2s", "--try", "key", "--", "true").expect(exit.Held)
}
