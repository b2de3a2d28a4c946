//go:build linux || darwin

package filestore

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

const (
	day       = 24 * time.Hour
	permanent = 100 * 365 * day
)

// valueFixture is a directory whose wall clock a test can advance.
type valueFixture struct {
	*testing.T
	dir     string
	machine *machine
	now     time.Time
}

func newValueFixture(t *testing.T) *valueFixture {
	f := &valueFixture{T: t, dir: newDir(t), machine: testMachine(t, clock.System()), now: time.Now()}
	f.machine.wall = func() time.Time { return f.now }
	f.machine.sync = func(*os.File) error { return nil }
	return f
}

func (f *valueFixture) open() *Store { return openOn(f, f.machine, f.dir) }

func (f *valueFixture) swap(s *Store, key, old, put string, keep time.Duration) {
	f.Helper()
	r := newRequest(key)
	r.Keep = keep
	if now, _, err := s.SwapValue(f.Context(), r, old, put); now != put || err != nil {
		f.Fatalf("SwapValue(%q, %q) of %s = %q, %v", old, put, key, now, err)
	}
}

// writeUnindexed stores a value as an earlier release does.
func (f *valueFixture) writeUnindexed(key, text string, keep time.Duration) {
	contents := fmt.Appendf(nil, `{"Key":%q,"Text":%q,"Until":%d}`, key, text, f.now.Add(keep).Unix())
	if err := os.WriteFile(filepath.Join(f.dir, valueFile(key)), contents, 0o600); err != nil {
		f.Fatal(err)
	}
}

func (f *valueFixture) wantFiles(pattern string, want int) {
	f.Helper()
	if files, _ := filepath.Glob(filepath.Join(f.dir, pattern)); len(files) != want {
		f.Errorf("%d files match %s, want %d", len(files), pattern, want)
	}
}

func TestShortLivedProcessesRemoveOnlyExpiredValues(t *testing.T) {
	f := newValueFixture(t)
	s := f.open()
	for i := range 20 {
		f.swap(s, fmt.Sprint("empty", i), "", "fence", 30*day)
		f.swap(s, fmt.Sprint("job", i), "", "fence", 30*day)
		f.swap(s, fmt.Sprint("job", i), "fence", "done", permanent)
	}
	f.wantFiles("expiry/*/*", 20)
	f.writeUnindexed("empty0", "done", permanent) // its entry is now wrong
	f.now = f.now.Add(31 * day)
	for i := range 5 {
		f.swap(f.open(), fmt.Sprint("job", i), "done", "done again", permanent)
	}
	f.wantFiles("values/*", 21)
	f.wantFiles("expiry/*", 0)
	f.swap(s, "empty0", "done", "done", 0)
}

func TestExpiredValuesOfAnEarlierReleaseAreRemoved(t *testing.T) {
	f := newValueFixture(t)
	s := f.open()
	if err := s.CompleteValues(t.Context(), newRequest(""), 1); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		f.writeUnindexed(fmt.Sprint("empty", i), "fence", -time.Second)
		f.writeUnindexed(fmt.Sprint("job", i), "done", permanent)
	}
	f.swap(s, "counter", "", "0", permanent)
	f.wantFiles("values/*", 22) // one write does not read them all
	for i := range 12 {
		f.swap(s, "counter", fmt.Sprint(i), fmt.Sprint(i+1), permanent)
	}
	f.wantFiles("values/*", 12)
	f.wantFiles(completeName, 1)
}

func TestValuesAreListedInPages(t *testing.T) {
	f := newValueFixture(t)
	s, want := f.open(), []string{"first"}
	f.swap(s, "first", "", "done", permanent)
	for i := range listedValues {
		want = append(want, fmt.Sprintf("job%04d", i))
		f.writeUnindexed(want[i+1], "done", permanent)
	}
	first, err := s.ListValues(t.Context(), newRequest(""), "")
	if err != nil || first.Next == "" {
		t.Fatalf("the first page has %d names and no successor; error %v", len(first.Names), err)
	}
	last, err := s.ListValues(t.Context(), newRequest(""), first.Next)
	got := slices.Sorted(slices.Values(append(first.Names, last.Names...)))
	if err != nil || last.Next != "" || !slices.Equal(got, want) {
		t.Errorf("two pages have %d names, want %d; next %q, error %v", len(got), len(want), last.Next, err)
	}
}
