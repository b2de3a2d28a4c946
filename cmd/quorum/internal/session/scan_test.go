//go:build unix

package session

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/creack/pty"

	"github.com/quorumlock/quorum/internal/test/slowlist"
)

func TestALongListingShowsItsProgressOnlyOnATerminal(t *testing.T) {
	screen, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	defer terminal.Close()
	for name, tc := range map[string]struct {
		file  *os.File
		pages int
		want  string
	}{
		"long":  {terminal, slowlist.Crowded, `^(quorum: still listing the locks \(\d+s elapsed\)\n)+$`},
		"short": {terminal, 5, "^$"},
		"piped": {nil, slowlist.Crowded, "^$"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := slowlist.NewSet(t, 3)
				set.Inject(slowlist.Thrice(slowlist.Faults{EmptyPages: tc.pages})...)
				stderr := &fileBuffer{file: tc.file}
				if list, err := ListWithProgress(t.Context(), set.Locker, 0, stderr); err != nil || !list.Complete {
					t.Errorf("got %+v, %v", list, err)
				}
				if !regexp.MustCompile(tc.want).MatchString(stderr.String()) {
					t.Errorf("got %q, want a match for %s", stderr, tc.want)
				}
			})
		})
	}
}

// fileBuffer is a buffer that has the descriptor of a file.
type fileBuffer struct {
	strings.Builder
	file *os.File
}

func (b *fileBuffer) Fd() uintptr { return b.file.Fd() }
