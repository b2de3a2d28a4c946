//go:build linux

package run

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestEveryLabelShowsTheTick(t *testing.T) {
	for _, c := range []struct{ label, tick, want string }{
		{"billing", "v2", "billing [tick v2]"},
		{"", "v2", filepath.Base(os.Args[0]) + " [tick v2]"},
		{"billing", "a\tb", "billing [tick a?b]"},
		{strings.Repeat("é", 100), "v27", strings.Repeat("é", 94) + " [tick v27]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			locks, err := quorum.New(memstore.New("a"))
			if err != nil {
				t.Fatal(err)
			}
			defer locks.Close(t.Context())
			if _, err := locks.Acquire(t.Context(), "job", labelWithTick(c.label, c.tick)...); err != nil {
				t.Fatal(err)
			}
			status, err := locks.Inspect(t.Context(), "job")
			if err != nil {
				t.Fatal(err)
			}
			if got := heldByOwner(status); !strings.HasPrefix(got, c.want+" (") {
				t.Errorf("label %q with tick %q = %q, want %q and the process", c.label, c.tick, got, c.want)
			}
		})
	}
}
