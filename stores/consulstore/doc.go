// Package consulstore implements [quorum.Store] on one Consul cluster, using
// the client in Consul's api package.
//
//	client, err := api.NewClient(&api.Config{Address: "consul-a:8500"})
//	...
//	store, err := consulstore.New("a", client)
//
// A cluster is one member of a quorum, however many servers it has. To open a
// store from a DSN, see [Opener].
//
// # Requirements
//
// The package needs Consul 1.13 or later and is tested on 1.13.9. An ACL token
// needs the write policy for these resources:
//
//	key_prefix "quorum/"     the locks: the configured prefix and a slash
//	key "quorum-server"      detects two members that are the same cluster
//	session_prefix ""        the sessions through which votes expire
//	node "quorum-sessions"   registers the catalog node that owns the sessions
//
// Do not add narrower rules below the prefix. Consul hides the keys that a token may
// not read, and the store detects that only if it applies to the whole prefix.
//
// Consul destroys the sessions of a node that leaves the cluster, so the store
// creates its sessions on a node without an agent. Only the first registration of
// that node needs the last rule. If the node is missing and the token cannot register
// it, the store uses the agent's node, and [Store.Advice] reports that a lock can
// have two holders when that agent leaves. Never deregister quorum-sessions while
// locks are held: doing so frees all of them.
//
// By default an agent accepts 200 connections from one address
// (http_max_conns_per_client). A Store has at most 65 lock requests and watches
// in flight, regardless of how many locks it holds or waits for. With HTTP/2,
// which consuls:// negotiates, they share one connection.
//
// # TTLs
//
// A vote is a key that is held by a session. Consul accepts TTLs of 10 s to 24 h;
// see [MinTTL]. It never expires a session before its TTL, and normally does so
// after twice that time. The lock of a holder that died is therefore free after
// twice its TTL, and a leader election restarts the countdown. The holder itself
// relies on its vote for only one TTL.
//
// The TTL of a session exceeds that of its vote by up to 1%, and by no more than
// half a second, so that consecutive short locks can share one renewal.
//
// In one rare case a session ends early. A leader that is deposed while expiring
// a session retries 10 s or more later. If it has been reelected by then, the
// session ends even if it was renewed in between. The holder finds out at its
// next renewal.
//
// # Requests
//
// Consul cannot run client code. The store reads a lock in one consistent
// transaction, decides locally, and writes in a second transaction that fails if
// anything has changed. It then starts over, within the call's timeout, so a
// conflict is never reported as a held lock. Delayed and duplicated transactions
// fail in the same way.
//
// Acquire takes two round trips, and one when it is rejected. Extend takes one,
// and two when it raises the token. Release takes one, and up to three if there
// are waiters. A client that reacquires the key that it released last can skip
// the read. Concurrent calls for different keys share transactions of at most 64
// operations, and therefore Raft writes.
//
// Extend takes four round trips when it moves the vote to a new session. It does so for a
// longer TTL, after Resume, after a write with an unknown outcome, and if the session has
// not been renewed for a whole TTL. Promote and Demote also move the vote.
//
// An acquisition and its release contain eleven operations, compared with two for
// api.Lock. The others update the token counter, check the queue and the quarantine,
// and let clients detect a restored snapshot.
//
// Each lock has a FIFO queue, and a release wakes only the clients at its front.
// Clients that arrive at almost the same time join it in random order. Each write to
// a contended lock reads or writes the whole queue, and passing the lock on normally
// takes further requests to read and update it. If at least three clients are waiting
// and the lock was held for less than 100 ms, the release updates the queue itself.
// Joining, acquiring and releasing then take one round trip each.
//
// If the agent reports that a server has failed, or the connection to the agent is lost,
// a call starts over, up to twice. At most one of its transactions takes effect.
//
// After a timeout or a server error, the store stops using the client's idle
// connections, because the network may have dropped them or the address may have
// moved to another agent. Requests in flight are left to finish, with one exception:
// the HTTP/2 connection of a client passed to [New] can only be replaced by closing
// it, which the store does once all of its own requests have failed for two seconds.
// Blocking queries are reissued every ten seconds.
//
// # New clusters
//
// A new store cannot be distinguished from one that lost its data while locks
// were held. It does not vote until quorum init or Locker.Init has run, or until
// a quarantine of MaxTTL has ended, which takes up to twice that time. It votes
// immediately if the KV store has never been written to and, by the first
// client's clock, all servers have run for ten minutes and for twice MaxTTL. With
// ACLs, that check needs operator = "read".
//
// # Stored data
//
// These keys are stored under the prefix, which is "quorum" by default:
//
//	quorum/:set/record                the configuration and high-water mark of the store
//	quorum/:set/quarantine/SESSION    exists while a quarantine has time left
//	quorum/:set/values                whether the cluster may have lost values
//	quorum/:set/sweep                 the progress of a pending cleanup
//	quorum/:set/last                  detects a restored snapshot
//	quorum/:witness/XX                likewise; at most 256 keys
//	quorum/:name/NAME/count           the last fencing token; deleting it can repeat tokens
//	quorum/:name/NAME/vote/SESSION    a holder; delete it to free the lock manually
//	quorum/:name/NAME/tomb/SESSION    rejects delayed requests of an owner that has released
//	quorum/:name/NAME/forced/SESSION  the owners that lost the lock to a takeover
//	quorum/:name/NAME/queue           the waiters
//	quorum/:name/NAME/queue/N         a waiter that has just joined; at most 16 keys
//	quorum/:bell/NAME/CLIENT          the places of one client's waiters, which it watches
//	quorum/:value/NAME/text           the lock's value
//
// The top-level key quorum-server holds a random ID for the cluster. NAME is the
// lock's key, escaped as in a URL query, with dots escaped too. Keys that name a
// session expire with it. The store deletes values after 30 days, as well as
// idle counters and abandoned queues; see [Store.Clean].
//
// # Data loss
//
// Consul writes to disk before it responds, except in -dev mode, so a restart
// loses nothing. After the data is erased or a snapshot is restored, the store is
// quarantined for MaxTTL, which takes up to twice that time. It then resumes with
// higher fencing tokens; see [quorum.HighWater].
//
// Only a running client that has seen the lost state can detect a restore, and
// only at its next request. Until then, other clients can be granted locks that
// are still held. Always run quorum init --forgotten, or call Locker.Forgotten,
// as part of a restore. A client may also miss a restore if the only lost write
// that it has seen is a release. That lock then stays held until its session expires.
package consulstore
