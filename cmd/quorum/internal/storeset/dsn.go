package storeset

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/dsn"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// checkArguments validates the DSNs of --store. It rejects passwords, because process arguments
// are visible to all users of the machine.
func checkArguments(dsns []string) ([]string, error) {
	checked, err := checkDSNs("--store", dsns)
	if err != nil {
		return nil, err
	}
	for _, dsn := range checked {
		if HasPassword(dsn) {
			return nil, exit.Usagef("--store %s: passwords in command-line arguments are visible to all users of this machine; "+
				"use %s or --stores-file instead", quorum.MaskDSN(dsn), Variable)
		}
	}
	return checked, nil
}

// checkDSNs validates DSNs and returns them in canonical form. Clients must agree on that form
// because store names are derived from it. origin, such as a flag name, is included in errors.
func checkDSNs(origin string, dsns []string) ([]string, error) {
	if len(dsns) > quorum.MaxMembers {
		return nil, exit.Usagef("%s: %d stores specified, but the maximum is %d", origin, len(dsns), quorum.MaxMembers)
	}
	var checked []string
	for i, text := range dsns {
		dsn, err := checkDSN(strings.Trim(strings.TrimSpace(text), `"'`)) // strip quotes, as for DSNs from variables and files
		if err != nil {
			return nil, exit.Usagef("%s, store %d of %d: %w", origin, i+1, len(dsns), err)
		}
		checked = append(checked, dsn)
	}
	return checked, nil
}

func checkDSN(text string) (string, error) {
	switch {
	case runtime.GOOS == "windows" && isOnThisMachine(text): // before its path is mistaken for a password
		return "", machinestores.ErrNoLocalStore
	case strings.EqualFold(text, machinestores.Local):
		return machinestores.Expand(text) // missing parent directories are created
	case strings.HasPrefix(text, "/") && !strings.ContainsAny(text, "@?"): // what follows those may be a password
		return "", fmt.Errorf("%s is a path, not a DSN; use file:%s", text, text)
	}
	u, err := dsn.Parse(text)
	if err != nil {
		return "", err
	}
	switch u.Scheme {
	case "file":
		return checkPath(u, "directory")
	case "sqlite":
		return checkPath(u, "file")
	}
	var schemes []string
	for _, o := range allOpeners() {
		schemes = append(schemes, o.Schemes...)
	}
	if !slices.Contains(schemes, u.Scheme) {
		return "", fmt.Errorf("unknown store type %q; use a DSN such as redis://host:6379; this build supports %s", u.Scheme, strings.Join(schemes, ", "))
	}
	return text, nil
}

// checkPath rejects a relative path, and a path whose parent directory is missing, because a typo
// would silently select a different set of locks. The directory of the local store is exempt: it
// is created with its parents on first use.
func checkPath(u *url.URL, kind string) (string, error) {
	if u.Opaque != "" || u.Path == "" || u.Host != "" {
		return "", fmt.Errorf("%s: expected the absolute path of a %s, such as %s:/%s", quorum.MaskDSN(u.String()), kind, u.Scheme, kind)
	}
	path := filepath.Clean(u.Path)
	parent := filepath.Dir(path)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && !machinestores.IsLocalDirectory(path) {
		return "", fmt.Errorf("%s:%s: the directory %s does not exist; correct the path or create the directory", u.Scheme, path, parent)
	}
	u.Path, u.RawPath = path, ""
	u.OmitHost = false
	return u.String(), nil
}

// HasPassword reports whether a DSN contains a secret.
func HasPassword(dsns ...string) bool { return slices.ContainsFunc(dsns, dsn.HasSecret) }

// isOnThisMachine reports whether a DSN names a file or SQLite store.
func isOnThisMachine(dsn string) bool {
	scheme, _, _ := strings.Cut(dsn, ":")
	return strings.EqualFold(scheme, "file") || strings.EqualFold(scheme, "sqlite")
}
