package redisstore

import (
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
)

// Durable lets a server vote immediately after a restart, without a quarantine. It declares
// that the server always starts from the files that it wrote last, has no replicas, and never
// has its persistence relaxed at run time. No server can prove this: after restoring a backup
// or a disk snapshot, two owners can hold one lock. Before a restored server accepts clients,
// delete its key {quorum}:durable, so that it is quarantined as usual.
//
// Both the previous and the current run of the server must have appendonly yes, appendfsync
// always and no-appendfsync-on-rewrite no, and the user must be allowed CONFIG GET. Otherwise
// the server is quarantined, and [Store.Advice] names the unmet conditions. Set the option on
// all clients: one without it starts a quarantine if it reaches the restarted server first.
//
// Durable cannot be used with Cluster or Sentinel, because a failover can lose votes.
func Durable() Option {
	return func(s *Store) error {
		if s.cluster != nil || s.sentinel {
			return fmt.Errorf("%w: durable requires a single server, because a Cluster or Sentinel failover can lose votes", quorum.ErrInvalidOption)
		}
		s.durable = true
		return nil
	}
}

// durability is the state of a server with respect to [Durable].
type durability struct {
	markedRun string   // the ID of the last run known to be durable, or ""
	unmet     []string // why the current run is not durable
}

// queueDurability adds the queries for [Durable] to pipe. The returned function evaluates them,
// together with INFO replication, after the pipeline has run.
func (s *Store) queueDurability(ctx context.Context, pipe redis.Pipeliner) func(replication string) durability {
	if !s.durable {
		return func(string) durability { return durability{} }
	}
	mark, config := pipe.Get(ctx, s.durableKey()), pipe.ConfigGet(ctx, "*append*")
	return func(replication string) durability {
		d := durability{markedRun: mark.Val()}
		if infoField(replication, "role") != "master" || infoField(replication, "repl_backlog_active") != "0" ||
			strings.Trim(infoField(replication, "master_replid2"), "0") != "" {
			d.unmet = append(d.unmet, "the server uses or has used replication")
		}
		if len(config.Val()) == 0 {
			d.unmet = append(d.unmet, "CONFIG GET is unavailable (grant +config|get)")
			return d
		}
		for _, want := range [][2]string{{"appendonly", "yes"}, {"appendfsync", "always"}, {"no-appendfsync-on-rewrite", "no"}} {
			if got := config.Val()[want[0]]; got != want[1] {
				d.unmet = append(d.unmet, fmt.Sprintf("%s is %q (set it to %s)", want[0], got, want[1]))
			}
		}
		return d
	}
}

func (s *Store) durableKey() string { return s.partitions[0].tag + ":durable" }

// updateDurability records whether the current run is durable, and resumes voting if the
// previous one was too. It must precede all other scripts, which would start a quarantine.
func (s *Store) updateDurability(ctx context.Context, tx *redis.Tx, scripts *scriptSet, d durability) error {
	switch {
	case len(d.unmet) > 0 && d.markedRun != "":
		if err := tx.Del(ctx, s.durableKey()).Err(); err != nil && !redis.IsReadOnlyError(err) {
			return err
		}
		return nil
	case len(d.unmet) > 0 || d.markedRun == scripts.runID:
		return nil
	case !scripts.uploaded:
		if err := scripts.upload(ctx, tx); err != nil {
			return err
		}
	}
	err := tx.EvalSha(ctx, scripts.sha[resume].(string), []string{s.partitions[0].tag + ":record", s.durableKey()}).Err()
	if redis.HasErrorPrefix(err, noRecord) {
		return nil
	}
	return err
}
