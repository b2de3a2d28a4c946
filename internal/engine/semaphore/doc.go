// Package semaphore makes the decisions of quorum.Slots that need no I/O. A semaphore with n slots is n ordinary locks,
// of which a caller needs any one. slots_call.go in package quorum explains how a caller waits.
// The turnstile is the lock for which the waiters queue. Its holder waits for a slot.
//
//   - [Lines] decides which of a Locker's calls may contact the stores.
//   - [Waiter] decides whether a call waits in order.
package semaphore
