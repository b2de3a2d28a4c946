// Package driver runs the state machines of internal/protocol/core. It sends their requests, delivers the
// responses and manages their timers. It contains no locking logic and does not depend on package
// quorum; a [Transport] carries the requests.
//
// # Design
//
//   - A lease has no goroutine or timer. The goroutine that delivers an event runs the machine
//     under the lease's mutex. One timer serves all leases of a Locker, and renewals are aligned
//     to share round trips. User code runs outside the mutex.
//   - The [Scheduler] limits concurrent renewals, and a [Limiter] acquisitions or releases. Limiting
//     calls instead would not work: queued calls would consume their timeouts, and one hung store
//     would occupy every slot.
//   - A store that has failed receives the retries of only a few waiters; see probes.go.
//   - Renewal starts after a third of the TTL, which leaves time for two full retries.
//   - Leases share scratch memory, which keeps a held lease under 1,000 bytes with three stores.
//   - A call's timeout includes dialing, which client libraries do within the call. A dial that
//     outlasts the call serves the next one; otherwise a server that is slow to connect to
//     could never be used.
//   - Async stores respond without a waiting goroutine, because goroutine switches dominate the
//     client's cost when hundreds of calls are in flight.
package driver
