package storeset

import (
	"os"
	"testing"

	"github.com/quorumlock/quorum/internal/settings/isolated"
)

//suite:unit skip (the SQLite and PostgreSQL drivers are slow to compile)

func TestMain(m *testing.M) { os.Exit(isolated.Run(m)) }
