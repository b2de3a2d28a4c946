//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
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

// A job that sees the old list without the new one is rejected by the stores.
func TestJobStartsWhileNewListReplacesOldOne(t *testing.T) {
	all := directories(t, "a", "b", "c", "d")
	old, next := all[:3], all[1:]
	run(t, strings.Join(old, " "), append([]string{"change", "done", "--max-ttl", shortTTL.String()}, repeatFlag("--new-store", next...)...)...).expect(0)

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
