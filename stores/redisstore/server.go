package redisstore

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
)

// serverInfo is what a server reports about itself. Fields that it hides are zero.
type serverInfo struct {
	runID          string // changes with every start of the process
	embedded       bool   // runID does not come from the server; see embeddedInfo
	replicationID  string // changes when a replica is promoted
	mode           string // standalone, cluster or sentinel
	major          int    // major version
	cachedScripts  int
	evictionPolicy string
	maxMemory      string     // in bytes; "0" means no limit
	evictedKeys    int        // read only if INFO hides the eviction settings
	durability     durability // read only with Durable
}

// noEviction is the policy of a server that rejects writes when its memory is full.
const noEviction = "noeviction"

// unknownRunID stands in for the run ID of a server that reports none.
const unknownRunID = "unknown"

// isZeroRunID reports whether a run ID is a placeholder that never changes. Such an ID stays in the
// scripts and the record, because stored records contain it.
func isZeroRunID(id string) bool { return id != "" && strings.Trim(id, "0") == "" }

const (
	runIDRemedy = "use another server, or accept two holders after a restart " +
		"with vote_after_restart=true (DSN) or redisstore.VoteAfterRestart (Go)"
	zeroRunIDProblem = "the server's run_id is all zeros, so restarts and failovers cannot be detected; " + runIDRemedy
	zeroRunIDAdvice  = "the server's run_id is all zeros, so a failover goes unnoticed and can give a lock two holders " +
		"with the same fencing token; move the locks to another server"
)

// readServerInfo queries the server, normally in one round trip.
func (s *Store) readServerInfo(ctx context.Context, tx *redis.Tx) (*serverInfo, error) {
	if s.runID != "" {
		return embeddedInfo(s.runID), nil
	}
	pipe := tx.Pipeline()
	server := pipe.Info(ctx, "server")
	replication := pipe.Info(ctx, "replication")
	memory := pipe.Info(ctx, "memory")
	durability := s.queueDurability(ctx, pipe)
	checkSplit := s.split.queue(ctx, pipe)
	_, err := pipe.Exec(ctx)
	checkSplit(server.Val())
	if isMiniredis(server.Err()) {
		return embeddedInfo(miniredisRunID), nil
	}
	if responded(err) && server.Val() != "" { // the other queries may be rejected
		err = cmp.Or(replication.Err(), memory.Err())
	}
	if err != nil && missingCommand(err) != "INFO" {
		return nil, err
	}
	info := &serverInfo{
		runID:          infoField(server.Val(), "run_id"),
		replicationID:  infoField(replication.Val(), "master_replid"),
		mode:           cmp.Or(infoField(server.Val(), "redis_mode"), infoField(server.Val(), "server_mode")), // Valkey uses the latter
		major:          infoNumber(server.Val(), "redis_version"),
		cachedScripts:  infoNumber(memory.Val(), "number_of_cached_scripts"),
		evictionPolicy: infoField(memory.Val(), "maxmemory_policy"),
		maxMemory:      infoField(memory.Val(), "maxmemory"),
		durability:     durability(replication.Val()),
	}
	if info.runID == "" || strings.Trim(info.runID, runIDLetters) != "" {
		info.runID = unknownRunID
	}
	settingsHidden := info.evictionPolicy == "" || info.maxMemory == ""
	if settingsHidden && info.mayEvict() && !s.neverFull {
		return info, info.readHiddenEviction(ctx, tx)
	}
	return info, nil
}

// readHiddenEviction looks elsewhere for the eviction settings that INFO omits. The server
// may reject either command.
func (i *serverInfo) readHiddenEviction(ctx context.Context, tx *redis.Tx) error {
	pipe := tx.Pipeline()
	stats, config := pipe.Info(ctx, "stats"), pipe.ConfigGet(ctx, "maxmemory*")
	if _, err := pipe.Exec(ctx); !responded(err) {
		return err
	}
	i.evictionPolicy = cmp.Or(i.evictionPolicy, config.Val()["maxmemory-policy"])
	i.maxMemory = cmp.Or(i.maxMemory, config.Val()["maxmemory"])
	i.evictedKeys = infoNumber(stats.Val(), "evicted_keys")
	return nil
}

// mayEvict reports whether the known settings leave eviction possible.
func (i *serverInfo) mayEvict() bool { return i.evictionPolicy != noEviction && i.maxMemory != "0" }

const neverFullHint = "never_full=true (DSN) or redisstore.NeverFull (Go)"

// checkServer returns [quorum.ErrUnsupported] if the server cannot keep the store's guarantees.
func (s *Store) checkServer(info *serverInfo) error {
	const remedy = "set it to noeviction or, if memory never fills up, use " + neverFullHint
	var problem string
	switch evicts := info.mayEvict() && !s.neverFull; {
	case info.mode == "sentinel":
		problem = isSentinel
	case info.mode == "cluster" && s.cluster == nil:
		problem = inCluster
	case info.runID == unknownRunID && s.guard:
		problem = "INFO has no run_id, so restarts cannot be detected; " + runIDRemedy + "; for an in-process test server, use redisstore.RunID"
	case evicts && info.evictionPolicy != "":
		problem = "maxmemory-policy is " + info.evictionPolicy + ", which can evict locks; " + remedy
	case evicts && info.evictedKeys > 0:
		problem = "the server has evicted keys and hides its maxmemory-policy; " + remedy
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", quorum.ErrUnsupported, problem)
}

// infoField returns a field of an INFO response, or "" if it is missing.
func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// infoNumber returns the integer that a field starts with, or 0 if it is missing.
func infoNumber(info, name string) int {
	integer, _, _ := strings.Cut(infoField(info, name), ".")
	n, _ := strconv.Atoi(integer)
	return n
}

// Advice implements [quorum.Adviser]. Advice about the server is available after the first
// request, which reads the server's settings.
func (s *Store) Advice() []string {
	var all []string
	if info := s.server.Load(); info != nil {
		all = s.serverAdvice(info)
	}
	if s.split.found.Load() {
		all = append(all, s.split.advice)
	}
	if s.limits.Doubles {
		all = append(all, "the client retries requests, so every release leaves a tombstone; set MaxRetries to -1")
	}
	if !s.honorsContext {
		all = append(all, "the client ignores context deadlines, so an unresponsive server blocks a request until "+
			"ReadTimeout; set ContextTimeoutEnabled")
	}
	return append(all, s.Hints()...)
}

// Hints returns the part of [Store.Advice] that quorum doctor shows without failing.
// An initialized server whose run ID is all zeros grants locks, although its restarts cannot be detected.
func (s *Store) Hints() []string {
	if info := s.server.Load(); info != nil && !info.embedded && isZeroRunID(info.runID) {
		return []string{zeroRunIDAdvice}
	}
	return nil
}

func (s *Store) serverAdvice(info *serverInfo) (all []string) {
	switch {
	case s.neverFull || info.evictionPolicy == noEviction:
	case info.evictionPolicy == "":
		all = append(all, "the server does not report its maxmemory-policy; any policy other than noeviction can give a lock "+
			"two holders; check it with your provider, then use "+neverFullHint)
	default:
		all = append(all, "maxmemory-policy is "+info.evictionPolicy+": once maxmemory is set, a full server evicts locks and "+
			"their fencing tokens; set it to noeviction")
	}
	if unmet := info.durability.unmet; len(unmet) > 0 {
		all = append(all, "durable has no effect, so a restart causes a quarantine: "+strings.Join(unmet, "; "))
	}
	if info.runID == unknownRunID {
		all = append(all, "the server reports no run_id, so fencing tokens can repeat after a restart, and a duplicate "+
			"server in the quorum cannot be detected")
	}
	return all
}
