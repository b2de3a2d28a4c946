package core

// This file decides how a sharded store, such as a Redis Cluster, applies a [ServeRequest]: a compare-and-swap of the
// sets whose clients it accepts. Each shard records its own sets, so the update is not atomic. The store reports the sets
// of its first shard and updates that shard last. For example, a membership change crashes after it has updated only the
// second shard, and is then abandoned. The next request matches the first shard but not the second, which has diverged.
// Shards also diverge if they lose their data.
//
// In general, a diverged shard is overwritten only if that admits no client that it now rejects, or if a quarantine or a
// new wait for the store follows. "The wait" is the MaxTTL for which a store must have rejected the old set before the
// new set is opened. A stamp is a nonce among the sets that shows that this wait was not interrupted, and a commit is a
// flag in it that rules out abandoning the change. The safety argument is in set_change_rules.go.

// ShardAction is what a sharded store does with a shard that has rejected a [ServeRequest].
type ShardAction uint8

const (
	ShardReject ShardAction = iota // reject the request
	ShardUpdate                    // update the shard from the sets that it serves
	ShardKeep                      // leave the shard alone, and update the others
)

// ForShard returns the action for a shard that serves neither r.From nor r.To, in a store whose first
// shard serves r.From.
//
// A commit succeeds only if every shard has kept the store's stamp, which proves that none has served the
// old set since. After a rejection, the [SetChange] renews the nonce. That may overwrite shards, because it
// restarts the wait for the store.
func (r ServeRequest) ForShard(shard Fingerprints) ShardAction {
	from, to := r.From.stamp(), r.To.stamp()
	joint, addsFirstStamp := r.addsFirstStamp()
	switch {
	case shard.IsEmpty(): // it will be quarantined
		return ShardUpdate
	case to == 0 && from == 0:
		return r.forShardWithoutStamps(shard)
	case to == 0: // the request opens the new set or restores the old one
		return updateIf(shard.acceptsClientsOf(r.To))
	case from.nonce() == to.nonce(): // the request is a commit, and the shard lacks the stamp
		return ShardReject
	case !addsFirstStamp: // the store gets a new nonce or only now joins, so the wait for it starts afterwards
		return ShardUpdate
	}
	// The wait for the store continues, so a shard that may have served the old set must not get the stamp.
	switch joined := shard.servesOnly(joint); {
	case r.To.Committed(): // the store commits with its first stamp, so no shard may be skipped
		return updateIf(joined)
	case joined && !shard.Committed(): // an uncommitted stamp would erase a shard's commit
		return ShardUpdate
	}
	return ShardKeep // the shard lacks the stamp, so the commit will be rejected and the nonce renewed
}

// addsFirstStamp reports whether r adds a stamp to a store that serves just the joint set, and returns that set.
func (r ServeRequest) addsFirstStamp() (joint Fingerprint, ok bool) {
	joint, single := r.From.single()
	return joint, single && r.To.Has(joint) && r.To.stamp() != 0
}

// forShardWithoutStamps is ForShard for a request in which neither side has a stamp.
func (r ServeRequest) forShardWithoutStamps(shard Fingerprints) ShardAction {
	onlyAddsSet := r.To.acceptsClientsOf(r.From)
	shardIsAhead := shard.overlaps(r.To) && !shard.acceptsClientsOf(r.To)
	leavesAllSets := !r.To.overlaps(r.From) // as in a readmission, which quarantines the store
	switch {
	case r.From.Len() == 2 && shard.Committed():
		// For example, one run gave the shard's commit a new nonce while another opened the new set.
		// The first shard shows that the opening was permitted, so this shard may serve the new set too.
		return updateIf(shard.overlaps(r.From))
	case onlyAddsSet && shardIsAhead:
		// The first shard is only catching up with this one. An update would make this shard accept a set
		// that it has left, and a rejection would block the change.
		return ShardKeep
	case leavesAllSets && shard.overlaps(r.From):
		return ShardUpdate
	}
	return updateIf(shard.acceptsClientsOf(r.To))
}

func updateIf(safe bool) ShardAction {
	if safe {
		return ShardUpdate
	}
	return ShardReject
}
