// Package machinestores reads the system-wide store configuration and normalizes user input. The
// CLI and package config share it, because a job and a service exclude each other only if they
// interpret the configuration identically.
package machinestores

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorumlock/quorum"
)

// Paths of the system-wide configuration files. Unlike shell variables, the files are visible to
// cron jobs, services and sudo. Tests override the paths, directly or with the linker's -X flag.
var (
	Settings = "/etc/quorum/quorum.yaml" // settings, see package config
	File     = "/etc/quorum/stores"      // only the stores, one DSN per line
)

// Local can be used in place of a DSN. It selects a per-user directory on this machine.
const Local = "local"

// Withheld is what `quorum run` passes to its command in place of DSNs that contain a password from a
// file. It is no DSN, so a client that does not know it fails instead of using other stores.
const Withheld = "withheld"

// Source is the file that a setting comes from. The zero value stands for any other origin.
type Source struct {
	Path     string
	Resource string // in a configuration file; empty for a file with one DSN per line
}

// Expand returns the DSN of the local directory if text is [Local], and otherwise text unchanged.
func Expand(text string) (dsn string, err error) {
	if !strings.EqualFold(text, Local) {
		return text, nil
	}
	directory, err := defaultDirectory()
	if err != nil {
		return "", err
	}
	return (&url.URL{Scheme: "file", Path: directory}).String(), nil
}

// NewFile returns the path of the file, next to [File], that lists the new stores during a
// membership change.
func NewFile() string { return filepath.Join(filepath.Dir(File), "new-stores") }

// maxFile is the maximum size of a configuration file, in bytes.
const maxFile = 1 << 20

// ReadFile reads a configuration file. It limits the size so that a log or device named by mistake
// cannot exhaust memory. It rejects text that is not UTF-8, because a name in another
// encoding would select other locks.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxFile {
		return nil, fmt.Errorf("%s is larger than 1 MiB; check that it is the right file", path)
	}
	for i, line := range strings.Split(PlainText(content), "\n") {
		if !utf8.ValidString(line) {
			return nil, fmt.Errorf("%s, line %d: the text is not valid UTF-8; save the file as UTF-8", path, i+1)
		}
	}
	return content, nil
}

// Read reads a file with one DSN per line, in which # starts a comment. It rejects a file without
// stores, because falling back to another store would break mutual exclusion.
func Read(path string) (dsns []string, err error) {
	dsns, err = ReadNew(path)
	if err == nil && len(dsns) == 0 {
		return nil, errors.New("the file lists no stores; use one DSN per line")
	}
	return dsns, err
}

// ReadNew is like [Read] but accepts a file without stores, which means that no membership change
// is in progress.
func ReadNew(path string) (dsns []string, err error) {
	content, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(PlainText(content), "\n") {
		found := quorum.SplitDSNs(withoutComment(line))
		if len(found) > 1 {
			return nil, fmt.Errorf("line %d: use one DSN per line, and start comments with #", i+1)
		}
		dsns = append(dsns, found...)
	}
	return dsns, nil
}

// PlainText normalizes the line endings and non-breaking spaces in a file's content. It removes all byte order marks,
// because a concatenation of files has several.
func PlainText(content []byte) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ", "\ufeff", "").Replace(string(content))
}

// withoutComment truncates a line at a # that starts the line or follows whitespace. Any other #
// may be part of a DSN.
func withoutComment(line string) string {
	for i, r := range line {
		if r == '#' && (i == 0 || unicode.IsSpace(rune(line[i-1]))) {
			return line[:i]
		}
	}
	return line
}
