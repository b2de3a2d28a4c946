package pgstore

import (
	"cmp"
	"net/url"
	"os"
	"path/filepath"
	"runtime"

	"github.com/jackc/pgservicefile"
)

// setting returns a connection parameter from the DSN, its service or the environment, in the order of precedence that
// libpq defines. pgx does not report whether a parameter was set.
func setting(query url.Values, parameter, variable string) (value string, ok bool) {
	if query.Has(parameter) {
		return query.Get(parameter), true
	}
	if value, ok := serviceSettings(query)[parameter]; ok {
		return value, true
	}
	value = os.Getenv(variable)
	return value, value != ""
}

// serviceSettings returns the parameters of the DSN's service, or nil. pgx reports a service that cannot be read.
func serviceSettings(query url.Values) map[string]string {
	name := cmp.Or(query.Get("service"), os.Getenv("PGSERVICE"))
	if name == "" {
		return nil
	}
	file, err := pgservicefile.ReadServicefile(cmp.Or(query.Get("servicefile"), os.Getenv("PGSERVICEFILE"), defaultServiceFile()))
	if err != nil {
		return nil
	}
	service, err := file.GetService(name)
	if err != nil {
		return nil
	}
	return service.Settings
}

// defaultServiceFile returns the service file that pgx reads unless another is named.
func defaultServiceFile() string {
	if runtime.GOOS == "windows" {
		file := filepath.Join(os.Getenv("APPDATA"), "postgresql", ".pg_service.conf")
		if _, err := os.Stat(file); err == nil {
			return file
		}
	}
	home, _ := os.UserHomeDir() // without one, pgx rejects the service
	return filepath.Join(home, ".pg_service.conf")
}
