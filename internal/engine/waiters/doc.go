// Package waiters tracks the local leases that wait for each key or subscribe to its changes.
// Regardless of the number of waiting goroutines, the stores see one request at a time and one
// watch per key.
//
// It does not depend on package quorum. No method calls back into a [Waiter]'s Admit or Notify
// while holding the registry's mutex. Callers may hold a waiter's lock where documented.
//
// # Design
//
//   - One waiter queries the stores on behalf of the process. Otherwise a thousand waiting
//     goroutines would send a thousand requests to each store after every release.
//   - Waiters join a queue in each store of a quorum, because stores do not communicate. A queue
//     can only reject requests, so neither mutual exclusion nor token order depends on it.
//   - While another goroutine has just acquired the lock, the next waiter does not join the queues.
//     A brief hold then costs no more requests than an uncontended one.
//   - Each entry at the front gets a separate turn, so readers enter together, later readers do
//     not overtake a writer, and a dead reader delays no one.
//   - A release wakes the first waiter, and the second in case the first is dead. Waking all
//     waiters would dominate the CPU cost of a handoff.
//   - A waiter whose turn has come in too few stores waits 20 ms before querying the others,
//     because their notifications are usually in flight.
package waiters
