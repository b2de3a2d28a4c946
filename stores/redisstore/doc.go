// Package redisstore implements [quorum.Store] on Redis and Valkey, using a go-redis v9 client.
// A store is a single server, a Sentinel deployment or a Cluster.
//
//	store, err := redisstore.New("a", redis.NewClient(&redis.Options{
//		Addr: "10.0.0.1:6379", MaxRetries: -1, ContextTimeoutEnabled: true,
//	}))
//
// # Server requirements
//
// The store needs Redis 6.2 or later, or Valkey. Each member of a quorum needs an independent
// server: a replica of another member is not a second vote. Persistence is optional.
//
//   - maxmemory-policy must be noeviction, unless maxmemory is 0. Other policies evict locks and
//     their fencing tokens. A server that hides its policy is rejected once it has evicted a
//     key, and [Store.Advice] warns until then. If the provider does not let you change the
//     policy, use a dedicated server with ample memory, an alert on its usage, and [NeverFull].
//   - INFO must report run_id, unless [VoteAfterRestart] is set. A run_id of all zeros hides
//     failovers, so Init rejects such a server, and [Store.Advice] warns if it is already in use.
//   - EVALSHA and either SCRIPT LOAD or EVAL must be available, and scripts must be able to
//     access undeclared keys in the slot of their declared keys.
//   - Pub/Sub is optional. Without it, waiters poll.
//   - notify-keyspace-events with K and g is optional. It notifies holders and waiters
//     immediately when a vote is deleted manually.
//
// A missing command or an unsafe setting causes an error that matches [quorum.ErrUnsupported].
// A server with full memory rejects new locks, but holders can renew, store values and release.
//
// # Permissions
//
// Redis checks both the commands that the store sends and those that its scripts call.
// WATCH is used only by earlier releases and with clients of custom types.
//
//	ACL SETUSER locks on >secret ~{quorum}:* +evalsha +script|load +watch +unwatch +info +select
//	ACL SETUSER locks +time +get +set +mget +del +pexpire +pttl +@hash +@sortedset +publish
//
// SCAN lists locks and finds the highest fencing token when a store recovers:
//
//	ACL SETUSER locks +scan
//
// Notifications need channels. Without the second pattern, a crashed waiter blocks the queue
// until its turn expires. Without the third, manually deleted votes are not reported.
//
//	ACL SETUSER locks +subscribe +unsubscribe +ping
//	ACL SETUSER locks resetchannels &{quorum}:wake:* &{quorum}:waiter:* &__keyspace@*__:*
//
// The fast handover needs two more commands. Without them, a handover takes two round trips.
//
//	ACL SETUSER locks +blpop +rpush
//
// To be warned about clients that disagree about [VoteAfterRestart], also allow the key pattern
// of the other prefix's record: {quorum-unguarded}:record, or {quorum}:record with that option.
// On a Cluster, the check reads only the record of the first partition, which clients use when
// they start, so it can miss a client that has been running for longer.
//
// [WaitReplicas] also needs +wait, and [Durable] needs +config|get. A Cluster needs
// +cluster|slots and the patterns ~{quorum:* and &{quorum:*. go-redis first tries CLUSTER SHARDS, so
// +cluster|shards keeps that out of the ACL log. Anyone who can read the keys or channels of a
// prefix learns owner IDs and can release their locks.
//
// # Clients
//
// [Opener] creates a client from a DSN and closes it with the store. [New] uses your client and
// leaves it open. Set MaxRetries to -1, because a client that may send a request twice needs a
// tombstone for every release. Set ContextTimeoutEnabled, or an unresponsive server delays
// requests and failover by ReadTimeout. [QuietDialer] keeps go-redis from logging failed dials;
// it logs Sentinel lookups regardless, unless you call [redis.SetLogger].
//
// [New] lists the kinds of go-redis client that it accepts. A program that uses another library,
// such as rueidis, valkey-go or redigo, can keep it and open the store from a DSN.
//
// A client from a DSN uses its connections in rotation, so that none goes stale during light traffic.
// The store tests idle connections after ten seconds without traffic or after a timeout. It
// closes them when the server is demoted or replaced or loses its scripts, so that requests
// follow the address to the current primary. The client's hooks see this as failed PINGs.
// While it is in use, the store also opens a short-lived connection every MaxTTL/4, but at most
// once per second, to detect that the address has moved away from a server that is still a primary,
// or that the eviction or durability settings have changed.
//
// All clients of a quorum must agree on the store's name. It identifies the member rather than
// its address, so a server can move. Clients that use one name for different servers, databases
// or prefixes do not exclude each other, and this cannot be detected.
//
// # Stored data
//
// All keys start with the prefix in braces, {quorum} by default:
//
//	{quorum}:record                           the state of the store, as one string
//	{quorum}:values                           hash of lock values; see quorum.Lease.SetValue
//	{quorum}:durable                          the last run ID that met the conditions of Durable
//	{quorum}:vote:NAME                        the holder of NAME
//	{quorum}:count:NAME                       the highest fencing token of NAME
//	{quorum}:read:NAME, ends:NAME             its readers
//	{quorum}:forced:NAME                      owners whose votes were removed by force
//	{quorum}:tomb:OWNER:NAME                  a tombstone, which rejects the owner's delayed requests
//	{quorum}:queue:NAME, stay:, turn:, line:  its waiters
//	{quorum}:armed:OWNER:NAME, bell:          a waiter's blocked request; they expire within seconds
//
// The Lua files describe the formats. The keys of a name expire MaxTTL plus ten minutes after
// their last use; until then an idle name takes about 155 bytes. Expired values are removed as
// new ones are written.
//
// To free a stuck lock, run "quorum force" or delete vote:NAME. Never delete count:NAME, or
// fencing tokens can repeat.
//
// # Requests
//
// Votes expire by the server's clock, with microsecond resolution. The shortest TTL is 1 ms.
// Acquire, Extend and Release each take one script call and one round trip. A new client first
// reads INFO, and uploads the scripts only if the server lacks them.
//
// Concurrent calls share round trips, and up to 64 of them share one script call. A batched
// call that needs the full script, for example because the lock is held, takes a second round
// trip. Tracing hooks see a shared round trip without the contexts of its callers.
//
// The next waiter's request waits in the server behind a BLPOP, for at most a quarter of ReadTimeout;
// see [NoFastHandover]. The stores of a client block at most two connections. A store from a DSN opens
// separate ones, and closes them after three idle seconds. On your client, the store uses the pipeline
// pool while three other connections remain free there, and closes those that it added after an idle
// minute, which hooks see as failed PINGs. If the server is close to maxclients, or if it or a proxy
// rejects the BLPOP or holds up other connections behind it, the store stops for a minute, and for
// twice as long each time, up to an hour.
//
// # Restarts and failover
//
// Redis can lose acknowledged writes. A server that was restarted, promoted or flushed is
// therefore quarantined: it does not vote for MaxTTL, until every lease that it may have lost
// has expired (see [quorum.HighWater]). A single server grants no locks during that time,
// whereas a quorum of three tolerates one restart at a time. [Durable] avoids the quarantine on
// a server that syncs every write.
//
// The quarantine counts from the server's start if it kept its data and never used replication,
// and otherwise from the first request that detects the change. A new server votes immediately
// after [quorum.Locker.Init], or if it has run for both ten minutes and MaxTTL without a
// successful script or a replica.
//
// Detecting a restart costs no request. Every script contains the run ID of the server process,
// so a new process responds with NOSCRIPT. Before Redis 7, scripts survive in the AOF and on
// replicas, so each script also compares the run ID itself.
//
// A failover must demote, stop or disconnect the previous primary. While two primaries accept
// writes, each can grant the store's vote to its own clients. [WaitReplicas] prevents that for
// a primary that has lost its replicas, and makes a failover lose fewer votes.
//
// # miniredis
//
// The store recognizes miniredis, which needs no options. An empty miniredis counts as a server
// that was never used, so tests need not call Init, even after FlushAll. This forgoes the
// protection against the loss of all data; set [RunID] to keep it.
//
// # Redis Cluster
//
// A Cluster is one member of a quorum, because its nodes do not fail independently. Names are
// spread over 1,024 partitions with the hash tags {quorum:0} to {quorum:1023}, each with its own
// record. After a failover or a slot migration, only the affected partitions are quarantined.
// Names cannot be locked while their slot is being migrated.
package redisstore
