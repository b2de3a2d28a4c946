//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestSubcommandsDoNotChooseAStore(t *testing.T) {
	for _, line := range []string{
		"run key -- echo ran", "run --quiet --try -E 0 key -- echo ran", "acquire --max-hold 1m key", "status", "status key", "list", "top",
		"doctor", "config", "config --json", "force --yes key", "init --yes", "change", "change apply",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			run(t, "", strings.Fields(line)...).expect(exit.Usage).mentions("QUORUM_STORES", systemFile, "--store local")
		})
	}
}

func TestNestedCallsAndHandlesUseTheLocalStore(t *testing.T) {
	t.Parallel()
	run(t, "", "run", "--store", "local", "outer", "--", binary, "run", "outer", "--", "true").expect(exit.Held)
	handle := strings.TrimSpace(run(t, "", "acquire", "--store", "local", "--max-hold", "1m", "key").expect(0).stdout.String())
	run(t, "local", "run", "--try", "key", "--", "true").expect(exit.Held)
	run(t, "", "held", handle).expect(0)
	run(t, "", "release", handle).expect(0)
	run(t, "local", "run", "--try", "key", "--", "true").expect(0)
}
