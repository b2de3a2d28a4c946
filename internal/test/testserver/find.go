package testserver

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Versions of the servers that scripts/servers builds from source.
const (
	EtcdVersion       = "3.7.5"
	ConsulVersion     = "1.13.9" // the last version whose modules are all open source
	KubernetesVersion = "1.38.0"
)

// Require marks the test as an [Integration] test and returns the path of an external program,
// such as "python3". The test fails if [Find] cannot locate the program.
func Require(t testing.TB, name string) string {
	t.Helper()
	Integration(t)
	path, err := Find(name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Find returns the absolute path of an external program. The variable QUORUM_TEST_<NAME>, such
// as QUORUM_TEST_REDIS, selects a specific executable. Otherwise Find searches PATH and the
// usual installation directories, and returns an error that wraps [exec.ErrNotFound] if the
// program is in none of them.
func Find(name string) (string, error) {
	variable := "QUORUM_TEST_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
	if selected := getenv(variable); selected != "" {
		path, err := exec.LookPath(selected)
		if err != nil {
			return "", fmt.Errorf("%s must be the path of the %s executable: %v", variable, name, err)
		}
		return filepath.Abs(path)
	}
	for _, candidate := range candidates(name) {
		if path, err := exec.LookPath(candidate); err == nil {
			return filepath.Abs(path)
		}
	}
	return "", fmt.Errorf("%s: %w: install it with `make servers`, or set %s to its path", name, exec.ErrNotFound, variable)
}

// candidates returns the names and paths under which a program may be installed, in order of
// preference.
func candidates(name string) []string {
	built := filepath.Join(cacheDir, "bin")
	switch name {
	case "redis":
		return []string{"redis-server", "valkey-server"}
	case "postgres":
		return postgresCandidates()
	case "pgbouncer":
		return []string{name, "/usr/sbin/pgbouncer"}
	case "etcd":
		return []string{filepath.Join(built, "etcd-"+EtcdVersion), name}
	case "consul":
		return []string{filepath.Join(built, "consul-"+ConsulVersion), name}
	case "leases":
		return []string{filepath.Join(built, "leases-"+KubernetesVersion)}
	case "mariadb":
		return []string{"mariadbd", "/usr/sbin/mariadbd"}
	case "mysql":
		// PATH is not searched, because MariaDB installs a mysqld too.
		return []string{filepath.Join(cacheDir, "mysql", "bin", "mysqld")}
	case "mongodb":
		return []string{filepath.Join(cacheDir, "mongodb", "bin", "mongod"), "mongod"}
	case "ruff", "mypy":
		return []string{filepath.Join(cacheDir, name, "bin", name), name}
	case "flit":
		// This is a Python with the packages flit-core, wheel and pip, which the one in PATH may lack.
		return []string{filepath.Join(cacheDir, name, "bin", "python3")}
	case "dynalite":
		return []string{filepath.Join(cacheDir, "dynalite", "node_modules", ".bin", name), name}
	case "rabbitmq":
		// Linux packages put a wrapper in PATH that switches to the service's user and directory.
		return []string{"/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server"}
	case "chromium":
		return []string{name, "chromium-browser", "google-chrome"}
	}
	return []string{name}
}

func postgresCandidates() []string {
	all := []string{"postgres"}
	if dir, err := exec.Command("pg_config", "--bindir").Output(); err == nil {
		all = append(all, filepath.Join(strings.TrimSpace(string(dir)), "postgres"))
	}
	// Debian and RPM packages install the server outside PATH, and pg_config separately.
	for _, pattern := range []string{"/usr/lib/postgresql/??/bin/postgres", "/usr/pgsql-??/bin/postgres"} {
		versions, _ := filepath.Glob(pattern) // the pattern is valid
		slices.Reverse(versions)              // newest first
		all = append(all, versions...)
	}
	return all
}
