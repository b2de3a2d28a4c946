package machinestores

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
)

// Directory, if not empty, replaces the directory of [Local]. Tests set it, directly or with the
// linker's -X flag, so that they never touch the user's locks.
var Directory string

// ErrNoLocalStore explains why a store on this machine cannot be used on Windows.
var ErrNoLocalStore = errors.New("the local, file and SQLite stores are not supported on Windows; " +
	"set QUORUM_STORES to a server, such as redis://localhost:6379")

// IsLocalDirectory reports whether path is the directory that [Local] stands for.
func IsLocalDirectory(path string) bool {
	directory, err := defaultDirectory()
	return err == nil && path == directory
}

// defaultDirectory returns the directory that [Local] stands for. It ignores HOME and the XDG
// variables because they differ between cron, sudo and a shell, and jobs that lock in different
// directories do not exclude each other.
func defaultDirectory() (string, error) {
	if Directory != "" {
		return Directory, nil
	}
	if runtime.GOOS == "windows" {
		return "", ErrNoLocalStore
	}
	uid := os.Geteuid()
	if uid == 0 {
		return "/var/lib/quorum/locks", nil
	}
	home := homeOf(uid)
	if _, err := os.Stat(home); !filepath.IsAbs(home) || errors.Is(err, fs.ErrNotExist) { // for example, /nonexistent for the user nobody
		return "", fmt.Errorf("user %d has no home directory for the local store; specify another store, such as file:/directory", uid)
	}
	return filepath.Join(home, ".local", "state", "quorum", "locks"), nil
}

// homeOf looks up a home directory in the user database. It temporarily unsets HOME because,
// without cgo, package os/user falls back to HOME for an unknown user.
func homeOf(uid int) string {
	if home, ok := os.LookupEnv("HOME"); ok {
		_ = os.Unsetenv("HOME")
		defer func() { _ = os.Setenv("HOME", home) }()
	}
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return ""
	}
	return u.HomeDir
}
