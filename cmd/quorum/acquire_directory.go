//go:build unix

package main

import (
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
)

// leaveDirectory changes to the root directory, so that the renewer keeps no file system busy. It does
// nothing if a setting may be a relative path, because configuration files, passwords and certificates
// are read again while the lock is held.
func leaveDirectory(flags *storeFlags, s *session) {
	values := slices.Concat([]string{flags.Config, flags.File, flags.next.File}, possiblePaths(s.set), possiblePaths(s.next))
	for _, variable := range os.Environ() { // client libraries have variables too, such as PGSSLCERT
		if name, value, _ := strings.Cut(variable, "="); name != "_" { // a shell sets _ to the program's path
			values = append(values, value)
		}
	}
	if !slices.ContainsFunc(values, isRelativeFile) {
		_ = os.Chdir("/") // the lock does not depend on it
	}
}

// possiblePaths returns the parts of the DSNs that can name a file. set may be nil.
func possiblePaths(set *storeSet) (paths []string) {
	if set == nil {
		return nil
	}
	for _, text := range set.DSNs {
		dsn, err := quorum.ParseDSN(text)
		if err != nil {
			continue
		}
		opaque, _ := url.PathUnescape(dsn.Opaque)
		paths = append(paths, opaque, dsn.Host+dsn.Path)
		for _, values := range dsn.Query() {
			paths = append(paths, values...)
		}
	}
	return paths
}

func isRelativeFile(path string) bool {
	if filepath.IsAbs(path) {
		return false
	}
	_, err := os.Lstat(path)
	return err == nil
}
