package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"

	"github.com/quorumlock/quorum"
)

// minVersion is the oldest supported version. In earlier versions, a deposed leader could still
// acknowledge renewals and revoke leases (etcd issue 15247).
var minVersion = [3]int{3, 5, 13}

// versionCheck is the state of [Store.checkVersion].
type versionCheck struct {
	passed  atomic.Bool
	running *semaphore.Weighted // lets concurrent first calls share one request
}

// checkVersion returns an error until a member has shown a supported version. A rejection is not
// remembered, so that a running client accepts the cluster after an upgrade.
func (s *Store) checkVersion(ctx context.Context) error {
	if s.version.passed.Load() {
		return nil
	}
	if err := s.version.running.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.version.running.Release(1)
	if s.version.passed.Load() {
		return nil
	}
	switch status, err := s.status(ctx); {
	case errors.Is(err, rpctypes.ErrPermissionDenied): // no unsupported version restricts its status
	case err != nil:
		return explain(err)
	case isOutdated(status.Version):
		return fmt.Errorf("%w: in etcd %s, a deposed leader can acknowledge renewals, so a lock can have two holders; "+
			"upgrade every member to %d.%d.%d or later", quorum.ErrUnsupported, status.Version, minVersion[0], minVersion[1], minVersion[2])
	}
	s.version.passed.Store(true)
	return nil
}

func isOutdated(version string) bool {
	var v [3]int
	_, err := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2])
	return err == nil && slices.Compare(v[:], minVersion[:]) < 0
}
