package repocheck

import (
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// This test cross-compiles the library. A soak run adds more platforms and the CLI with all stores.
func TestEverythingBuildsOnEachPlatform(t *testing.T) {
	t.Parallel()
	testserver.Integration(t)
	packages := soak.Pick([]string{"./..."}, []string{"./...", "./cmd/quorum/..."})
	for _, platform := range soak.Pick([]string{"windows/amd64"},
		[]string{"windows/amd64", "windows/arm64", "darwin/amd64", "darwin/arm64", "freebsd/amd64", "linux/arm64"}) {
		system, machine, _ := strings.Cut(platform, "/")
		// With the flags of make cross, both share the compiled packages.
		cmd := lowPriority(t, "go", append([]string{"build", "-gcflags=all=-dwarf=false -N -l"}, packages...)...)
		cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+machine, "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", platform, err, out)
		}
	}
}
