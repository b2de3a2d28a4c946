// Package quorum implements Redlock-style distributed locks with fencing tokens. A lock is held on
// a quorum of independent stores, so the failure, restart or isolation of a single store neither
// frees nor blocks it.
//
// Most programs need only these names:
//
//   - Setup: [Open] or [Combine], [New] and [Locker.Close].
//   - Locking: [Locker.Do], which acquires a lock, calls a function and releases the lock, or
//     [Locker.Acquire], [Locker.TryAcquire] and [Lease.Release].
//   - While holding a lock: [Lease.Context] and [Lease.Token].
//   - Options: [Wait], [TTL], [MaxTTL] and [Log].
//   - Errors: [ErrHeld], [ErrNoQuorum] and [ErrLost].
//
// # Getting started
//
// This code takes a lock on three Redis servers. The package redisstore is in the module
// github.com/quorumlock/quorum/stores/redisstore.
//
//	stores, err := quorum.Open(ctx, []string{
//		"redis://redis-a:6379?name=a",
//		"redis://redis-b:6379?name=b",
//		"redis://redis-c:6379?name=c",
//	}, redisstore.Opener())
//	if err != nil {
//		return err
//	}
//	locks, err := quorum.New(stores) // one Locker serves the whole program
//	if err != nil {
//		return err
//	}
//	defer locks.Close(context.Background())
//
//	return locks.Do(ctx, "report", func(ctx context.Context, lease *quorum.Lease) error {
//		// The lease is renewed in the background, and ctx is canceled if the lock is lost.
//		return writeReport(ctx, lease.Token())
//	}, quorum.Wait(5*time.Second))
//
// New servers grant no locks for a minute. To skip that wait, run the command quorum init or call
// [Locker.Init] once, when you provision them.
//
// To use your own go-redis clients, pass each to redisstore.New and group the stores with [Combine].
// A single store can be passed to [New] directly.
//
// # Other names
//
// The other primitives are read locks ([Shared]), locks on several keys ([Locker.AcquireAll]),
// semaphores ([Locker.Slots]), leader election ([Locker.Elect]) and jobs that run once per period
// ([Locker.Once]).
//
// Operators and their tools use [Locker.Check], [Locker.Inspect], [Locker.List] and [Observe] for
// monitoring, [Locker.Force], [Locker.ForceInit] and [Locker.Forgotten] for repairs, and [Change]
// and [DuringChange] to add or remove stores.
//
// Only the authors of stores need the methods of [Store], the types in their signatures, such as
// [Request], [Grant] and [Limits], and the optional interfaces [HighWater], [CounterScanner],
// [Inspector], [Lister], [Watcher], [Membership], [ValueStore], [Adviser] and [Async].
//
// # Guarantees and limits
//
// The fencing tokens of a key increase monotonically regardless of pauses, network faults and almost all
// clock faults, as long as a quorum of stores keeps its data. After a larger loss, this depends on the
// servers' clocks. A store that may have lost data does not vote until it is safe to do so.
//
// At most one owner at a time believes that it holds an exclusive lock, provided that the clock
// rates of holder and stores differ by no more than [Drift], and that the holder checks
// [Lease.Err] or [Lease.Context] before it acts. A process can still be paused between that check
// and its next write. No lock can prevent this; use fencing.
//
// No locks are granted without a quorum, which is a majority of the stores by default. A Redis
// server does not vote for [MaxTTL] after a restart or a failover, so if it is the only store,
// locking pauses for that long. MaxTTL is one minute by default, and no TTL may exceed it.
//
// If every store has a queue (see [Limits]), processes are served in FIFO order, with rare
// exceptions, such as a waiter that misses its turn because a notification was lost.
//
// Each Acquire is a separate owner, even within one process. Locks are not reentrant:
// acquiring a lock with the context of the lease that holds it fails immediately.
//
// # Fencing
//
// Send [Lease.Token] with every write, and have the resource reject tokens lower than the highest
// it has seen. A lease keeps its token after it is lost, so a stale holder's writes are rejected.
//
// # Clocks
//
// A lease's validity is measured from when its request was sent, minus the drift allowance, on a
// clock that keeps running during system suspend ([clock.System]). It does not depend on the
// client's wall clock. Stores expire votes by their own clocks.
//
// # Cancellation
//
// The context passed to [Locker.Acquire] bounds the wait, not the lifetime of the lock.
// [Lease.Context] carries the same values and is canceled when the lock is lost or released, with
// the reason as its cause. [Lease.Release] works even with a canceled context. Failed acquisitions
// are rolled back in the background.
//
// # Stores
//
// The stores directory has implementations for Redis, PostgreSQL, MySQL, MongoDB, DynamoDB, etcd,
// Consul, Kubernetes, SQLite, files and memory, and a no-op store. Those that need a client library
// are separate modules. [Open] creates stores from DSNs. A [CombinedStore] is itself a store, so sets
// can be nested. To add a backend, write a driver for package kvstore, or implement [Store] and
// verify it with package storetest.
package quorum
