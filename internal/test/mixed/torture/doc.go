// Package torture implements `make torture`. Worker processes acquire locks on real servers under
// seeded random faults, and a checker searches their history for violations. In every setup, workers are
// paused, killed and cut off, and a worker of the last release runs alongside the current ones.
//
// # Results
//
// A run takes real time, so it measures how long the machine delays its workers and servers.
//
//   - It fails if a safety check fails, or if a worker crashes or reports two servers under one name. Unless the
//     machine was overloaded, it also fails if neither an injected fault nor a measured delay explains an error,
//     a lost lease, a long wait, a leftover vote or growing resource usage.
//   - It is inconclusive if the machine was overloaded, which means that its delays kept a worker from using a
//     quorum for more than 5% of the run. It is also inconclusive if only such a delay explains a lost lease, an
//     unrecorded Once job, a long wait or a leftover vote.
//   - Otherwise it passes, and only then does the command succeed.
//
// With several TTLs, as in TTL=3s,6s,12s, an inconclusive run is repeated with the next TTL and a
// proportionally longer TIME. A failed run is not repeated.
//
// # Setups
//
// STORES selects one setup. Without it, all except databases run.
//
//   - redis has five Redis servers. A minority fails or loses data, and servers are replaced.
//   - mixed has two Redis servers, PostgreSQL, etcd and Consul, with the same faults.
//   - etcd has one cluster of three members. The leader or a follower is killed, paused, isolated, or removed
//     and added.
//   - consul has one cluster of three servers behind three client agents, with the faults of etcd. An agent is
//     also stopped, killed or forced to leave.
//   - databases has MySQL with a replica, Redis, and a MongoDB replica set of three members. One store at a time
//     is killed, paused, loses its data or fails over.
//
// # Clusters
//
// On an etcd or Consul cluster, any quarantine fails the run. A fault excuses an error or a lost lease only for
// as long as plain HTTP requests fail too, on a majority of the etcd members or through the worker's Consul
// agent. Use an idle machine and a TTL of at least 8 s, so that a lease must outlast an election, or 15 to 20 s
// on a busy machine. `make soak` also uses a healthy cluster of each kind for five minutes, and accepts no error.
//
// An etcd leader is resumed only after a pause of a quarter of the TTL. After a longer one it is restarted,
// because it could revoke renewed leases. A Consul agent serves no requests for a while after its server is
// paused or isolated. At a short TTL, those faults therefore end leases, and the failed HTTP requests excuse that.
//
// # Databases
//
// `make torture STORES=databases TIME=10m TTL=10s` injects each fault at least once, and its summary counts them.
// On two cores, use TIME=20m TTL=20s, because the three MongoDB members overload the machine. The command sets
// the build tag databases, which keeps the MySQL and MongoDB clients out of this package in all other test runs.
//
//   - A pause of MySQL or Redis must cause no quarantine. A kill, a loss of data or the promotion of a replica may.
//   - MongoDB may be quarantined only if all members lose their data, and not if the primary steps down, is
//     paused or killed, or loses its data, or if all members are killed.
//
// The other two stores form a quorum, so these faults excuse an error only for a worker that is also cut off. A
// store counts as unavailable until clients have had time to reconnect and any quarantine has ended. During a
// MongoDB fault that keeps the data, it counts as unavailable only while a plain client cannot commit a write
// either. Workers are never cut off from MongoDB, because they connect to its members directly.
package torture
