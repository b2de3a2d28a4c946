// Package semaphore makes the decisions of quorum.Slots that need no I/O. The comment on slotCall in
// package quorum explains how a caller waits.
//
//   - [Lines] decides which of a Locker's calls may contact the stores.
//   - [Count] and [View] find clients that use another number of slots. Only this part affects safety.
//   - [Waiter] decides whether a call waits in order.
//   - [Surplus] tells a single attempt whether its own Locker may be in its way.
package semaphore
