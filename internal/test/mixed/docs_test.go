//go:build linux

package mixed

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestDocumentedStoreLimits compares the table in docs/stores/README.md with the Limits of the networked
// stores. It contacts no server.
func TestDocumentedStoreLimits(t *testing.T) {
	text, err := os.ReadFile("../../../docs/stores/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "\n## Capabilities\n")
	table, _, _ = strings.Cut(table, "\n## ")
	for kind, dsn := range map[string]string{
		"Redis": "redis://h:1?name=a", "etcd": "etcd://h:1?name=a", "Consul": "consul://h:1?name=a", "PostgreSQL": "postgres://u@h:1/d?name=a",
	} {
		var cells []string
		for line := range strings.Lines(table) {
			if strings.HasPrefix(line, "| "+kind+" |") {
				for cell := range strings.SplitSeq(strings.Trim(line, "|\n"), "|") {
					cells = append(cells, strings.TrimSpace(cell))
				}
			}
		}
		if len(cells) != 5 {
			t.Errorf("%s has a row of %d cells, want 5: %q", kind, len(cells), cells)
			continue
		}
		u, err := url.Parse(dsn)
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range openers {
			if !slices.Contains(o.Schemes, u.Scheme) {
				continue
			}
			s, err := o.Open(t.Context(), u)
			if err != nil {
				t.Fatal(err)
			}
			l := s.Limits()
			if !l.Shares {
				t.Errorf("%s has no read locks, but the page says that all stores do", kind)
			}
			grain := l.Grain.String()
			if l.Grain == 0 {
				grain = "exact"
			}
			waiters := "polling"
			if l.Queues {
				waiters = "FIFO"
			} else if l.Watches {
				waiters = "notified"
			}
			for i, want := range map[int]string{1: fmt.Sprintf("%v, %s", l.MinTTL, grain), 2: waiters} {
				if cells[i] != want {
					t.Errorf("%s: column %d is %q, but the store reports %q", kind, i+1, cells[i], want)
				}
			}
			if c, ok := s.(interface{ Close() error }); ok {
				_ = c.Close()
			}
		}
	}
}
