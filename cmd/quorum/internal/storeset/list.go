package storeset

import (
	"fmt"
	"os"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// storeList is the result of reading a file with one DSN per line.
type storeList struct {
	path string
	dsns []string
	err  error
}

// readNewList reads the list of a new set, which may be empty.
func readNewList(path string) *storeList {
	dsns, err := machinestores.ReadNew(path)
	return &storeList{path, dsns, err}
}

func (l *storeList) isEmpty() bool { return l.err == nil && len(l.dsns) == 0 }

// readFile reads a file with one DSN per line. source identifies the file in errors.
func readFile(source, path string) (*Set, error) {
	dsns, err := machinestores.Read(path)
	list := storeList{path, dsns, err}
	return list.check(source)
}

// check validates the list. source identifies the file in errors.
func (l *storeList) check(source string) (*Set, error) {
	if l.err != nil && strings.Contains(l.path, "://") { // both source and the error would show its password
		return nil, exit.Usagef("expected the path of a stores file, but got the DSN %s; use --store or %s", quorum.MaskDSN(l.path), Variable)
	}
	if l.err != nil {
		return nil, exit.Usagef("%s: %w", source, l.err)
	}
	dsns, err := checkDSNs(source, l.dsns)
	return &Set{DSNs: dsns, From: source, InFile: true, Notes: passwordWarnings(l.path, l.dsns)}, err
}

// passwordWarnings returns a warning if a world-readable file contains passwords.
func passwordWarnings(path string, dsns []string) []string {
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm()&0o004 == 0 || !HasPassword(dsns...) {
		return nil
	}
	content, _ := os.ReadFile(path)
	for _, dsn := range dsns {
		if HasPassword(dsn) && strings.Contains(machinestores.PlainText(content), dsn) { // as opposed to substituted from a variable
			return []string{fmt.Sprintf("warning: %s contains a password and is world-readable; run chmod 600 %s", path, shell.Quote(path))}
		}
	}
	return nil
}
