package partition

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

const readLimit = 5 * time.Second

// readCheckpoint reads the lease's value in the background. That removes the expiry of a checkpoint that an
// earlier release has stored, even if the partition is so quiet that its function never reads it.
func (m *member) readCheckpoint(ctx context.Context, lease *quorum.Lease) (wait func()) {
	var reader sync.WaitGroup
	reader.Go(func() { // exits within readLimit
		ctx, cancel := context.WithTimeout(ctx, readLimit)
		defer cancel()
		_, _ = m.locks.Value(ctx, lease.Key())
	})
	return reader.Wait
}
