// Package recorded gives tests the data that releases have stored. README.md describes the recordings.
package recorded

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

//go:embed testdata/*/*.txt
var files embed.FS

// Recording is what one release stored in one scenario.
type Recording struct {
	// Items holds the stored bytes. The recorder of each kind of store defines the fields of an item.
	Items [][]string
	// Notes holds what the release reported, such as its tokens, and facts about the machine.
	Notes map[string]string
}

// Each runs test on every recording whose name, without its release and extension, matches pattern.
func Each(t *testing.T, pattern string, test func(*testing.T, Recording)) {
	names, err := fs.Glob(files, "testdata/*/"+pattern+".txt")
	if len(names) == 0 {
		t.Fatalf("no recording matches %q (%v)", pattern, err)
	}
	for _, name := range names {
		t.Run(path.Base(path.Dir(name))+"/"+path.Base(name), func(t *testing.T) {
			r, err := read(name)
			if err != nil {
				t.Fatal(err)
			}
			test(t, r)
		})
	}
}

// read parses lines that consist of the word "note" or "item" and of quoted fields.
func read(name string) (Recording, error) {
	r := Recording{Notes: map[string]string{}}
	text, err := files.ReadFile(name)
	for line := range strings.Lines(string(text)) {
		kind, rest, _ := strings.Cut(line, " ")
		var fields []string
		for scanner := strings.NewReader(strings.TrimSpace(rest)); scanner.Len() > 0; {
			var field string
			if _, err := fmt.Fscanf(scanner, "%q", &field); err != nil {
				return r, fmt.Errorf("parse %s: %w", name, err)
			}
			fields = append(fields, field)
		}
		if kind == "note" {
			r.Notes[fields[0]] = fields[1]
		} else {
			r.Items = append(r.Items, fields)
		}
	}
	return r, err
}

// Number returns a numeric note. It panics if there is none, so that no test compares with zero by mistake.
func (r Recording) Number(note string) int64 {
	n, err := strconv.ParseInt(r.Notes[note], 10, 64)
	if err != nil {
		panic(fmt.Sprintf("note %q: %v", note, err))
	}
	return n
}

// Time returns when the recording was made. Votes and values expire, so a test must open it at that time.
func (r Recording) Time() time.Time { return time.UnixMicro(r.Number("time")) }

// Uptime returns a clock that stands at the machine's uptime when the recording was made.
func (r Recording) Uptime() *clock.Manual {
	c := &clock.Manual{}
	c.Advance(time.Duration(r.Number("uptime")))
	return c
}

// Boot returns the machine's boot ID, in the form that the stores use.
func (r Recording) Boot() string { return strings.ReplaceAll(r.Notes["boot"], "-", "") }
