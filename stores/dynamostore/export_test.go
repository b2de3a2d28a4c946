package dynamostore

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/stores/kvstore"
)

func (s *Store) Driver() kvstore.Driver { return s.driver }

var CredentialsClient = credentialsClient

// SetMaxIdle changes how long a store that is opened during the test keeps an idle connection.
func SetMaxIdle(t *testing.T, d time.Duration) {
	previous := maxIdle
	t.Cleanup(func() { maxIdle = previous })
	maxIdle = d
}
