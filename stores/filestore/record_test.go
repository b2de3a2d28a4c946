//go:build linux || darwin

package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// rebooted returns the machine after a reboot, with a new boot ID, a reset uptime and the given
// wall time.
func rebooted(t *testing.T, wall time.Time) *machine {
	t.Helper()
	c := &clock.Manual{}
	c.Advance(3 * time.Second)
	m := testMachine(t, c)
	m.boot = strings.Repeat("b", 32)
	m.wall = func() time.Time { return wall }
	return m
}

func TestRebootEndsLeasesAndTokensIncrease(t *testing.T) {
	acceptance.Reboot(t, newRequest, func(t *testing.T, wall time.Time) (quorum.Store, func() acceptance.Inspectable) {
		dir := newDir(t)
		return open(t, dir, clock.System()), func() acceptance.Inspectable { return openOn(t, rebooted(t, wall), dir) }
	})
}

// Only the record is synced, so key files may be stale or torn after a power failure.
func TestTokensIncreaseAfterPowerFailure(t *testing.T) {
	for what, cut := range map[string]func(t *testing.T, file string, early []byte){
		"gone":  func(t *testing.T, file string, _ []byte) { remove(t, file) },
		"empty": func(t *testing.T, file string, _ []byte) { write(t, file, nil) },
		"zeros": func(t *testing.T, file string, early []byte) { write(t, file, make([]byte, len(early))) },
		"stale": func(t *testing.T, file string, early []byte) { write(t, file, early) },
	} {
		t.Run(what, func(t *testing.T) {
			dir := newDir(t)
			s := open(t, dir, clock.System())
			var early []byte
			var last quorum.Grant
			for i := range 20 {
				r := newRequest("report")
				last = acquire(t, s, r)
				release(t, s, r)
				if i == 0 {
					early = readFile(t, nameFile(t, s, "report"))
				}
			}
			cut(t, nameFile(t, s, "report"), early)
			after := openOn(t, rebooted(t, time.Now()), dir)
			if g := acquire(t, after, newRequest("report")); g.Token <= last.Token {
				t.Errorf("token %d after the power failure, want more than %d", g.Token, last.Token)
			}
			wantHeld(t, after, "report")
		})
	}
}

func TestTokensIncreaseAcrossConsecutiveReboots(t *testing.T) {
	dir := newDir(t)
	last := int64(0)
	for i, boot := range []string{"1", "2", "3", "1", "4"} {
		m := rebooted(t, time.Now())
		m.boot = strings.Repeat(boot, 32)
		s := openOn(t, m, dir)
		g := acquire(t, s, newRequest("report"))
		if g.Token <= last {
			t.Fatalf("boot %d: token %d, want more than %d", i, g.Token, last)
		}
		wantHeld(t, s, "report")
		last = g.Token
	}
}

func TestFilesOfEarlierBootsAreRemoved(t *testing.T) {
	dir := newDir(t)
	s := open(t, dir, clock.System())
	for i := range 50 {
		acquire(t, s, newRequest(strings.Repeat("n", i+1)))
	}
	m := rebooted(t, time.Now())
	after := openOn(t, m, dir)
	for i := range 20 { // enough to sweep all shards
		acquire(t, after, newRequest(fmt.Sprint("new ", i)))
	}
	if n := len(nameFiles(t, dir)); n != 70 {
		t.Errorf("%d files after the reboot, want 20 new ones and the 50 that record how earlier leases ended", n)
	}
	for range 20 {
		m.clock.(*clock.Manual).Advance(previousEpochRetention)
		r := newRequest("occasional")
		acquire(t, after, r)
		release(t, after, r)
	}
	if n := len(nameFiles(t, dir)); n > 2 {
		t.Errorf("%d files after 20 steps, want at most 2 for the keys in use", n)
	}
}

// Neither the wall clock nor the time zone has any effect.
func TestWallClockDoesNotAffectExpiry(t *testing.T) {
	acceptance.WallClockSkew(t, newRequest, func(t *testing.T, now *clock.Manual) (quorum.Store, func(func() time.Time) quorum.Store) {
		dir := newDir(t)
		return open(t, dir, now), func(wall func() time.Time) quorum.Store {
			skewed := testMachine(t, now)
			skewed.wall = wall
			return openOn(t, skewed, dir)
		}
	})
}

func nameFile(t *testing.T, s *Store, key string) string {
	t.Helper()
	_, r, err := s.dir.loadRecord()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(s.dir.path, fileOf(key, r.Life))
}

func nameFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if _, ours := epochOf(e.Name()); ours {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func write(t *testing.T, file string, text []byte) {
	t.Helper()
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func remove(t *testing.T, file string) {
	t.Helper()
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
}

// Data that must survive a power failure is synced before a call returns, and nothing else is.
func TestOnlyTheRecordIsSynced(t *testing.T) {
	dir := newDir(t)
	c := &clock.Manual{}
	m := testMachine(t, c)
	var synced []string
	m.sync = func(f *os.File) error {
		synced = append(synced, strings.TrimPrefix(f.Name(), dir+"/"))
		return f.Sync()
	}
	took := func() []string { defer func() { synced = nil }(); return synced }
	s := openOn(t, m, dir)
	first := took()
	if !slices.Contains(first, tempName) {
		t.Errorf("opening a new directory synced %q, want the record among them", first)
	}
	pair := func(key string) {
		r := newRequest(key)
		acquire(t, s, r)
		release(t, s, r)
	}
	pair("report") // the first request writes the set into the record
	if got := took(); len(got) != 2 {
		t.Errorf("the first request synced %q, want the record and the directory", got)
	}
	for i := range 100 {
		pair(fmt.Sprint("report ", i%10))
	}
	if got := took(); got != nil {
		t.Errorf("100 acquisitions in one step synced %q, want nothing", got)
	}
	c.Advance(5 * time.Minute)
	pair("report")
	if got := took(); len(got) != 2 || got[0] != tempName {
		t.Errorf("advancing the step synced %q, want the record and the directory", got)
	}
	r := newRequest("report")
	r.Floor = 1 << 52 >> 1
	if _, err := s.Acquire(context.Background(), r); err == nil {
		t.Fatal("an out-of-range floor was accepted")
	}
	r.Floor = acquireAndRelease(t, s).Token + 1<<30
	took()
	acquire(t, s, r)
	if got := took(); len(got) != 2 {
		t.Errorf("a floor above the step synced %q, want the record and the directory", got)
	}
}

func acquireAndRelease(t *testing.T, s *Store) quorum.Grant {
	t.Helper()
	r := newRequest("report")
	g := acquire(t, s, r)
	release(t, s, r)
	return g
}

// A record can be visible but not durable if its writer was killed.
func TestRecordFromAnotherProcessIsSyncedBeforeUse(t *testing.T) {
	dir := newDir(t)
	acquireAndRelease(t, open(t, dir, clock.System()))
	m := testMachine(t, clock.System())
	failing := errors.New("disk failure")
	var syncs int
	m.sync = func(f *os.File) error {
		if syncs++; syncs <= 2 {
			return failing
		}
		return f.Sync()
	}
	s := openOn(t, m, dir)
	r := newRequest("report")
	if _, err := s.Acquire(context.Background(), r); !errors.Is(err, failing) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
		t.Fatalf("Acquire on a failing disk = %v, want the disk's error, undelivered", err)
	}
	if st, err := s.Inspect(context.Background(), r); err != nil || len(st.Holders) != 0 {
		t.Fatalf("Inspect = %+v, %v; want no holder", st, err)
	}
	acquire(t, s, r)
	if syncs != 4 {
		t.Errorf("%d syncs, want two each for the record and the directory", syncs)
	}
	if _, err := s.Extend(context.Background(), r); err != nil || syncs != 4 {
		t.Errorf("Extend = %v with %d syncs in total, want no further sync", err, syncs)
	}
}

// No process may see a counter above the step that is on disk.
func TestKeyIsNotWrittenBeforeRecordIsSynced(t *testing.T) {
	dir := newDir(t)
	c := &clock.Manual{}
	m := testMachine(t, c)
	s := openOn(t, m, dir)
	acquireAndRelease(t, s)
	before := readFile(t, nameFile(t, s, "report"))
	failing := errors.New("disk failure")
	m.sync = func(*os.File) error { return failing }
	c.Advance(5 * time.Minute)
	if _, err := s.Acquire(context.Background(), newRequest("report")); !errors.Is(err, failing) {
		t.Fatalf("Acquire on a failing disk = %v, want the disk's error", err)
	}
	if after := readFile(t, nameFile(t, s, "report")); string(after) != string(before) {
		t.Error("the key's file was written although the step was not synced")
	}
}
