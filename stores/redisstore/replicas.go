package redisstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// This file keeps two primaries of a Sentinel deployment from granting the same lock. Sentinel cannot demote a primary
// that it cannot reach. For example, a partition cuts off the primary and a holder, which keeps renewing, while a
// promoted replica ends its quarantine and grants the lock again.
//
// A primary therefore acts only together with a majority of the deployment's servers, which two cannot have at once:
//
//   - A grant or a renewal counts only if enough replicas acknowledge it. WAIT covers the writes of its own connection,
//     so the batcher sends it in their pipeline. Every grant writes, even a repeated one.
//   - No scripts are loaded into a primary with too few replicas, so its quarantine cannot begin. Otherwise it could
//     elapse while the old primary still has the majority, and locks would be granted as soon as a replica changes sides.
//   - A primary is rejected if it has so many replicas that the acknowledgments are no majority. The number cannot be
//     derived from the connected replicas instead, because a partition reduces those.
//
// The rules assume that only Sentinel moves replicas during a partition. A replica that an operator adds to one side
// can give both sides enough acknowledgments.

// defaultReplicaWait is the timeout of WAIT unless [WaitReplicas] sets one. See also [batcher.waitCommand].
const defaultReplicaWait = 2 * time.Second

// needsMajority reports whether the rules above apply. [VoteAfterRestart] accepts two holders after a failover, and
// [RunID] is for an in-process server, which has no replicas.
func (s *Store) needsMajority() bool { return s.sentinel && s.guard && s.runID == "" }

// replication is the state of a server with respect to those rules.
type replication struct {
	isReplica bool
	online    int   // replicas that have received their first copy
	live      int   // those of them that have just reported to the primary
	waitErr   error // the server's rejection of WAIT
}

// liveReplica matches a replica that reports every second, as a working one does. After a replica has reconnected, its
// dead connection can stay online until repl-timeout, but its lag grows.
var liveReplica = regexp.MustCompile(`,state=online,offset=\d+,lag=[01]\b`)

// parseReplication evaluates INFO replication and the result of a WAIT.
func parseReplication(info string, waitErr error) *replication {
	return &replication{
		isReplica: infoField(info, "role") == "slave",
		online:    strings.Count(info, ",state=online"),
		live:      len(liveReplica.FindAllString(info, -1)),
		waitErr:   waitErr,
	}
}

// checkMajority returns an error unless the acknowledgments of a grant can show that no other primary is active.
// A lack of replicas is not [quorum.ErrUnsupported], because it is normal for a moment after a failover.
func (s *Store) checkMajority(r *replication) error {
	if r == nil {
		return nil
	}
	switch half := (r.live + 1) / 2; {
	case r.isReplica:
		return request.Classify(errors.New(isReplica), quorum.ErrNotWritable)
	case redis.HasErrorPrefix(r.waitErr, "NOPERM"):
		return request.Classify(errors.New("with Sentinel, the user needs the WAIT command; run ACL SETUSER <user> +wait on the "+
			"primary and on every replica"), fs.ErrPermission)
	case r.waitErr != nil:
		return r.waitErr
	case r.online < s.replicas:
		return request.Classify(fmt.Errorf("the Sentinel primary has %d of %d required replicas; only if no other primary can be "+
			"running, give it %d with REPLICAOF; otherwise restore the network and let Sentinel reconnect them",
			r.online, s.replicas, s.replicas+1), quorum.ErrNotWritable)
	case half > s.replicas:
		return fmt.Errorf("%w: the Sentinel primary has %d replicas, so a partition could let two primaries grant one lock; "+
			"set wait_replicas=%d (DSN) or redisstore.WaitReplicas(%[3]d, time.Second) (Go) in every client",
			quorum.ErrUnsupported, r.live, half)
	}
	return nil
}

// waitCommand returns the WAIT for a pipeline. It ends well before ctx does, so that the error names the replicas
// and the connection stays open.
func (b *batcher) waitCommand(ctx context.Context) *redis.Cmd {
	timeout := b.replicaWait
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/2)
	}
	return redis.NewCmd(ctx, "wait", b.replicas, max(timeout.Milliseconds(), 1)) // 0 would wait forever
}

// acknowledged reports whether enough replicas have the grant of c. miniredis has none, and [New] cannot recognize it
// behind a Sentinel client.
func (s *Store) acknowledged(c *call) bool {
	return c.acks >= int64(s.replicas) || s.sentinel && c.scripts.runID == miniredisRunID
}

// tooFewReplicas returns the error for an under-replicated grant. Its outcome is unknown, so the Locker releases
// the vote unless a lease may still rely on it.
func (s *Store) tooFewReplicas(acks int64) error {
	return fmt.Errorf("only %d of %d replicas acknowledged the write in time; check that they are connected to the primary "+
		"and that the user may run WAIT", acks, s.replicas)
}
