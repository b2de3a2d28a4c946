//go:build linux || darwin

package filestore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

func wantQuarantine(t *testing.T, s quorum.Store) {
	t.Helper()
	_, err := s.Acquire(context.Background(), newRequest("report"))
	if quorum.OutcomeOf(err) != quorum.OutcomeQuarantined {
		t.Fatalf("Acquire = %v, want quarantined", err)
	}
}

func wantVoting(t *testing.T, s quorum.Store) {
	t.Helper()
	r := newRequest("probe")
	acquire(t, s, r)
	release(t, s, r)
}

func TestNewDirectoryVotesImmediately(t *testing.T) {
	made := newDir(t)
	wantVoting(t, open(t, made, clock.System()))
	wantVoting(t, open(t, made, clock.System()))
	untouched := t.TempDir()
	if err := os.Chmod(untouched, 0o711); err != nil {
		t.Fatal(err)
	}
	wantVoting(t, open(t, untouched, clock.System()))
	wantVoting(t, open(t, filepath.Join(t.TempDir(), "a", "b", "c"), clock.System()))
}

// Users delete the whole directory to start over, but resources still remember earlier tokens.
func TestRecreatedDirectoryGrantsHigherTokens(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "locks")
	last := int64(0)
	for range 3 {
		s := open(t, dir, clock.System())
		if g := acquire(t, s, newRequest("report")); g.Token <= last {
			t.Fatalf("token %d after %d, want more", g.Token, last)
		} else {
			last = g.Token
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
}

func TestMissingRecordCountsAsDataLoss(t *testing.T) {
	for what, damage := range map[string]func(t *testing.T, dir string){
		"record removed": func(t *testing.T, dir string) { remove(t, filepath.Join(dir, recordName)) },
		"emptied": func(t *testing.T, dir string) {
			entries, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			dir := newDir(t)
			c := &clock.Manual{}
			live := open(t, dir, c)
			r := newRequest("report")
			last := acquire(t, live, r)
			waitForClockTick(t, dir)
			damage(t, dir)
			for _, s := range []*Store{open(t, dir, c), live} {
				wantQuarantine(t, s)
			}
			c.Advance(maxTTL)
			step, err := live.ReadStep(context.Background(), r)
			if err != nil || !step.Over {
				t.Fatalf("ReadStep after MaxTTL = %+v, %v; want an elapsed quarantine", step, err)
			}
			if err := live.Raise(context.Background(), r, quorum.Raise{Quarantine: step.Quarantine, Alone: true}); err != nil {
				t.Fatal(err)
			}
			if g := acquire(t, live, newRequest("report")); g.Token <= last.Token {
				t.Errorf("token %d after data loss, want more than %d", g.Token, last.Token)
			}
			wantHeld(t, open(t, dir, c), "report")
		})
	}
}

// waitForClockTick waits until file timestamps, which advance in kernel ticks, are later than the
// directory's birth time.
func waitForClockTick(t *testing.T, dir string) {
	t.Helper()
	probe := filepath.Join(t.TempDir(), "probe")
	born, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	for range 1_000_000 {
		write(t, probe, nil)
		if fi, err := os.Stat(probe); err == nil && fi.ModTime().After(born.ModTime()) {
			return
		}
	}
	t.Fatal("the file system's timestamps do not advance")
}

func TestDirectoryWithOtherFilesIsNotNew(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "unrelated"), nil)
	wantQuarantine(t, open(t, dir, clock.System()))
}

func TestWarnsWithoutBirthTimes(t *testing.T) {
	m := testMachine(t, clock.System())
	m.untouched = func(*os.File) (bool, bool) { return false, false }
	s := openOn(t, m, newDir(t))
	wantVoting(t, s)
	if a := s.Advice(); len(a) != 1 || !strings.Contains(a[0], "birth times") {
		t.Errorf("Advice = %q, want a warning about birth times", a)
	}
	if a := open(t, newDir(t), clock.System()).Advice(); len(a) != 0 {
		t.Errorf("Advice for a local directory = %q, want none", a)
	}
}

// On a network file system, a different boot ID may belong to another machine whose holders are
// alive. If two machines use the directory, no lock is granted.
func TestNetworkFileSystem(t *testing.T) {
	dir := newDir(t)
	here, there := testMachine(t, clock.System()), rebooted(t, time.Now())
	for _, m := range []*machine{here, there} {
		m.network = func(*os.File) string { return "NFS" }
	}
	a := openOn(t, here, dir)
	r := newRequest("report")
	acquire(t, a, r)
	if advice := a.Advice(); len(advice) != 1 || !strings.Contains(advice[0], "NFS") {
		t.Errorf("Advice = %q, want a warning about NFS", advice)
	}
	b := openOn(t, there, dir)
	wantQuarantine(t, b)
	wantQuarantine(t, a)
	there.clock.(*clock.Manual).Advance(maxTTL)
	wantQuarantine(t, b)
	there.clock.(*clock.Manual).Advance(maxTTL)
	step, err := b.ReadStep(context.Background(), r)
	if err != nil || !step.Over {
		t.Fatalf("ReadStep after only machine b used the store for MaxTTL = %+v, %v; want an elapsed quarantine", step, err)
	}
}

func TestDamagedFileIsAnErrorAndNeverContention(t *testing.T) {
	for _, victim := range []string{recordName, "name"} {
		t.Run(victim, func(t *testing.T) {
			dir := newDir(t)
			s := open(t, dir, clock.System())
			acquire(t, s, newRequest("report"))
			file := filepath.Join(dir, recordName)
			if victim == "name" {
				file = nameFile(t, s, "report")
			}
			whole := readFile(t, file)
			for what, text := range map[string][]byte{
				"empty": nil, "half": whole[:len(whole)/2], "flipped": flip(whole, len(whole)-3), "text": []byte("pid 4711\n"),
				"unknown format": newCell([]byte(`{"Format":2}`)), "not JSON": newCell([]byte(`{`)),
			} {
				if what == "unknown format" && victim == "name" {
					text = newCell([]byte(`{"Key":"another"}`))
				}
				write(t, file, text)
				_, err := s.Acquire(context.Background(), newRequest("report"))
				if err == nil || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
					t.Fatalf("%s: got %v, want an undelivered error", what, err)
				}
				if !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "remove") {
					t.Errorf("%s: got %v, want an error with the file name and a remedy", what, err)
				}
				if now := readFile(t, file); string(now) != string(text) {
					t.Errorf("%s: the file was changed", what)
				}
			}
			write(t, file, whole)
			wantHeld(t, s, "report")
		})
	}
}

// The test follows the advice in the error message.
func TestRemovingRecordRecoversFromCorruption(t *testing.T) {
	dir := newDir(t)
	c := &clock.Manual{}
	s := open(t, dir, c)
	last := acquire(t, s, newRequest("report"))
	write(t, nameFile(t, s, "report"), nil)
	remove(t, filepath.Join(dir, recordName))
	wantQuarantine(t, s)
	r := newRequest("report")
	step, err := s.ReadStep(context.Background(), r)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Raise(context.Background(), r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true}); err != nil {
		t.Fatal(err)
	}
	if g := acquire(t, s, r); g.Token < last.Token>>26<<26 {
		t.Errorf("token = %d, want one in or above the step of %d", g.Token, last.Token)
	}
}

func TestReplacedDirectoryIsAnError(t *testing.T) {
	for _, successor := range []bool{false, true} {
		dir := newDir(t)
		s := open(t, dir, clock.System())
		acquire(t, s, newRequest("report"))
		if err := os.Rename(dir, dir+".old"); err != nil {
			t.Fatal(err)
		}
		if successor {
			open(t, dir, clock.System())
		}
		_, err := s.Acquire(context.Background(), newRequest("report"))
		if !errors.Is(err, errReplaced) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
			t.Errorf("replacement exists = %v: got %v, want %v", successor, err, errReplaced)
		}
	}
}

func TestDirectoryReplacedWhileItIsOpened(t *testing.T) {
	dir, m := newDir(t), testMachine(t, clock.System())
	owner := m.owner
	m.owner = func(fi fs.FileInfo) (uid, gid int) { // called between examining the directory and opening it
		if err := errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)); err != nil {
			t.Error(err)
		}
		return owner(fi)
	}
	if _, err := newStore(m, "host", dir); err == nil || !strings.Contains(err.Error(), "replaced while it was being opened") {
		t.Errorf("got %v, want an error about the replaced directory", err)
	}
}
