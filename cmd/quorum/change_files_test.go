//go:build linux

package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// editDuringRead starts a job, and calls edit while the job reads path for the nth time. That read
// still returns the former content. edited is false if the job ends before that read.
func editDuringRead(t *testing.T, path string, n int, edit func(), args ...string) (job *running, edited bool) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	stallNextRead := func() {
		if err := errors.Join(syscall.Mkfifo(path+".pipe", 0o600), os.Rename(path+".pipe", path)); err != nil {
			t.Fatal(err)
		}
	}
	stallNextRead()
	job = begin(t, "", args...)
	for read := 1; read <= n; read++ {
		pipe := awaitReader(t, path, job)
		if pipe == nil {
			return job, false
		}
		if read < n {
			stallNextRead()
		} else {
			edit()
		}
		_, _ = pipe.Write(content) // fails if the job has ended
		_ = pipe.Close()
	}
	return job, true
}

// awaitReader opens a named pipe once the job reads it. It returns nil if the job ends first.
func awaitReader(t *testing.T, path string, job *running) (pipe *os.File) {
	t.Helper()
	eventually(t, time.Minute, "the job to end or to read "+path, func() bool {
		select {
		case <-job.ended:
			return true
		default:
			pipe, _ = os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
			return pipe != nil
		}
	})
	return pipe
}

// completedChange returns two sets whose stores reject a job that sees the old set without the new one.
func completedChange(t *testing.T) (old, next []string) {
	t.Helper()
	all := directories(t, "a", "b", "c", "d")
	old, next = all[:3], all[1:]
	run(t, strings.Join(old, " "), append([]string{"change", "done", "--max-ttl", shortTTL.String()}, repeatFlag("--new-store", next...)...)...).expect(0)
	return old, next
}

func TestJobStartsWhileNewListReplacesOldOne(t *testing.T) {
	old, next := completedChange(t)
	systemNew := filepath.Join(filepath.Dir(systemFile), "new-stores")
	own, ownNew := filepath.Join(t.TempDir(), "stores"), filepath.Join(t.TempDir(), "new-stores")
	for name, source := range map[string]struct {
		file, newFile string
		flags         []string
	}{
		"system list":       {systemFile, systemNew, nil},
		"system settings":   {systemFile + ".yaml", systemNew, nil},
		"named system list": {systemFile, systemNew, []string{"--stores-file", systemFile}},
		"flags":             {own, ownNew, []string{"--stores-file", own, "--new-stores-file", ownNew}},
	} {
		for _, stalled := range []string{source.file, source.newFile} {
			t.Run(name+", reading "+filepath.Base(stalled), func(t *testing.T) {
				configure := func(current, next []string) {
					if filepath.Ext(source.file) == ".yaml" {
						current = []string{"stores: " + strings.Join(current, " ")}
					}
					putLines(t, source.file, current...)
					putLines(t, source.newFile, next...)
				}
				t.Cleanup(func() { _, _ = os.Remove(source.file), os.Remove(source.newFile) })
				args := slices.Concat([]string{"run"}, shortLeases, source.flags, []string{"key", "--", "true"})
				for read := 1; ; read++ {
					configure(old, next)
					job, edited := editDuringRead(t, stalled, read, func() { configure(next, nil) }, args...)
					job.expect(0)
					if !edited {
						break
					}
				}
			})
		}
	}
}

func TestJobReadsNewListFromPipeOnce(t *testing.T) {
	t.Parallel()
	old, next := completedChange(t)
	newFile := filepath.Join(t.TempDir(), "new-stores")
	putLines(t, newFile, next...)
	args := slices.Concat([]string{"run", "--new-stores-file", newFile}, shortLeases, repeatFlag("--store", old...), []string{"key", "--", "true"})
	job, _ := editDuringRead(t, newFile, 1, func() { putLines(t, newFile) }, args...)
	job.expect(0)
}

func TestHandleCommandSeesChangeThatBeginsWhileRenewerIsSilent(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"held", "release"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			all := directories(t, "a", "b", "c", "d")
			file, newFile := write(t, "stores", strings.Join(all[:3], "\n")), write(t, "new-stores", "")
			flags := []string{"--stores-file", file, "--new-stores-file", newFile, "--max-ttl", shortTTL.String()}
			handle := acquire(t, "", slices.Concat(flags, shortLeases, []string{"key"})...)
			path := socketOf(t, handle)
			if err := os.Rename(path, path+".real"); err != nil {
				t.Fatal(err)
			}
			defer os.Rename(path+".real", path)
			silent, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			if err := silent.SetDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			r := begin(t, "", slices.Concat([]string{command}, flags, []string{handle})...)
			conn, err := silent.Accept()
			if err != nil {
				t.Fatal(err)
			}
			putLines(t, newFile, all[1:]...)
			applyOnceFollowed(t, flags...)
			_ = conn.Close()
			r.expect(0)
		})
	}
}

func TestJobRejectsListsOnReservedFileDescriptors(t *testing.T) {
	t.Parallel()
	list := write(t, "stores", directories(t, "a")[0])
	redirect := "exec 3<" + list + " 4<" + list + " 5<" + list
	for _, flag := range []string{"--stores-file=/dev/fd/3", "--stores-file=/proc/self/fd/4", "--new-stores-file=/dev/fd//3"} {
		beginAfter(t, stores(t), redirect, "run", flag, "key", "--", "true").expect(exit.Usage).mentions("descriptor 3 or 4")
	}
	beginAfter(t, "", redirect, "run", "--stores-file=/dev/fd/5", "key", "--", "true").expect(0)
}
