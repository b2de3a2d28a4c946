package pgstore_test

import (
	"flag"
	"os"
	"strings"
	"testing"
)

// atExit holds the cleanups that run after all tests.
var atExit []func()

func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "8"); err != nil { // the tests mostly wait
		panic(err)
	}
	// Variables such as PGSSLMODE would change how pgx connects to the tests' servers.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "PG") {
			_ = os.Unsetenv(name) // fails only for an invalid name
		}
	}
	code := m.Run()
	for _, f := range atExit {
		f()
	}
	os.Exit(code)
}
