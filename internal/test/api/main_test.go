package api_test

import (
	"flag"
	"strconv"
	"testing"

	"github.com/quorumlock/quorum/internal/soak"
)

//suite:unit first
//suite:race first

// TestMain shortens the property tests for `make test`. The -rapid.checks flag overrides that.
func TestMain(m *testing.M) {
	checks := flag.Lookup("rapid.checks").Value
	if err := checks.Set(strconv.Itoa(soak.Brief(checks.(flag.Getter).Get().(int)))); err != nil {
		panic(err)
	}
	m.Run()
}
