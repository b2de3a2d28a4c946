package kubestore

import (
	"context"
	"math"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// A cluster whose etcd is restored has lost the votes granted since the backup, although their holders are still
// working. Clients must notice that and start a quarantine. For example, a client has seen a Lease at version 900,
// and later reads it at version 500.
//
// The only evidence of an etcd restore is a resource version that is lower than one a client
// has seen, and it disappears as further writes catch up. A client that finds such evidence
// therefore remembers it until a quarantine has incremented the generation of the record.

// lostIndex marks a generation in the client's history during which the server lost data.
const lostIndex = math.MaxUint64

// checkPosition reports whether the server is behind a position that was known before the
// request was sent, and if so remembers it.
func (s *Store) checkPosition(at, known modelstore.Position) (rolledBack bool) {
	rolledBack = at.Before(known)
	if rolledBack {
		s.history.Add(modelstore.Position{Life: known.Life, Index: lostIndex})
	}
	return rolledBack
}

// quarantineIfRestored starts the quarantine for data loss that this client has detected,
// because it may be the only one that can. On failure, its next request tries again.
func (s *Store) quarantineIfRestored(ctx context.Context, r quorum.Request) {
	if s.history.Furthest().Index == lostIndex {
		_, _ = s.ReadStep(ctx, r)
	}
}
