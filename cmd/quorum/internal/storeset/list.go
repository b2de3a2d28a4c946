package storeset

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
	path, found, err := l.path, l.dsns, l.err
	if extension := filepath.Ext(path); err != nil && slices.Contains([]string{".yaml", ".yml", ".json", ".toml"}, extension) {
		return nil, exit.Usagef("%s: %w; for a configuration file, use --config %s", source, err, shell.Quote(path))
	}
	if err != nil && strings.Contains(path, "://") {
		return nil, exit.Usagef("%s: expected a file path but got a DSN; use --store %s", source, shell.Quote(quorum.MaskDSN(path)))
	}
	if err != nil {
		return nil, exit.Usagef("%s: %w", source, err)
	}
	dsns, err := checkDSNs(source, found)
	if err != nil {
		return nil, err
	}
	return &Set{DSNs: dsns, From: source, InFile: true, Notes: passwordWarnings(path, found)}, nil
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
