package testbed

import (
	"flag"
	"strconv"
	"testing"

	"github.com/quorumlock/quorum/internal/test/soak"
)

// Main runs the tests of a package that has property tests, and shortens those for `make test`. The
// -rapid.checks flag overrides that.
func Main(m *testing.M) {
	checks := flag.Lookup("rapid.checks").Value
	if err := checks.Set(strconv.Itoa(soak.Brief(checks.(flag.Getter).Get().(int)))); err != nil {
		panic(err)
	}
	m.Run()
}
