package storeset

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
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

// hostAndPort matches an address without a scheme. Errors quote an invalid DSN only if it is such
// an address or a path, since anything else may contain a password.
var hostAndPort = regexp.MustCompile(`^[A-Za-z0-9.-]+(:[0-9]{1,5})?$`)

func checkDSN(text string) (string, error) {
	switch {
	case runtime.GOOS == "windows" && isOnThisMachine(text): // before its path is mistaken for a password
		return "", machinestores.ErrNoLocalStore
	case strings.EqualFold(text, machinestores.Local):
		return machinestores.Expand(text) // missing parent directories are created
	case text == "":
		return "", errors.New("the DSN is empty; use redis://host:port/db, file:/directory or local")
	case strings.HasPrefix(text, "/"):
		return "", fmt.Errorf("%s is a path, not a DSN; use file:%s", text, text)
	case hostAndPort.MatchString(text):
		return "", fmt.Errorf("%s is not a DSN; use redis://%s for a Redis server", text, text)
	}
	u, err := quorum.ParseDSN(text)
	if n := len(quorum.SplitDSNs(text)); err != nil && n > 1 {
		return "", fmt.Errorf("the value appears to contain %d DSNs; repeat --store for each, or separate them with spaces in %s", n, Variable)
	}
	var invalid interface{ Detail() string }
	if errors.As(err, &invalid) {
		return "", errors.New(invalid.Detail())
	}
	if err != nil {
		return "", err
	}
	switch u.Scheme {
	case "file":
		return checkPath(u, "directory")
	case "sqlite":
		return checkPath(u, "file")
	}
	if slices.ContainsFunc(allOpeners(), func(o quorum.Opener) bool { return slices.Contains(o.Schemes, u.Scheme) }) {
		return text, nil
	}
	clusters, note := "mysql:// (also for MariaDB), mongodb://, mongodb+srv://, dynamodb://table, "+
		"consul://, consuls:// (TLS), etcd://, etcds:// (TLS), kube://namespace, ", ""
	if len(clusterOpeners) == 0 {
		clusters, note = "", "; this build omits the other stores because it has the tag noclusters"
	}
	return "", fmt.Errorf("unknown store type %q; use redis://, rediss:// (TLS), redis+cluster://, redis+sentinel://, "+
		"valkey://, valkeys:// (TLS), unix:///redis.sock, postgres://, %sfile:/directory, sqlite:/file or local%s", u.Scheme, clusters, note)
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
