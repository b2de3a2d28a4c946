package operations_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

//suite:unit first
//suite:race first

func TestMain(m *testing.M) { testbed.Main(m) }
