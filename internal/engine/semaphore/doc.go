// Package semaphore makes the decisions of quorum.Slots that need no I/O. The comment on slotCall in
// package quorum explains how a caller waits.
//
//   - [Lines] decides which of a Locker's calls may contact the stores.
//   - [Count] and [View] find clients that use another number of slots. Only this part affects safety.
//   - [Waiter] decides whether a call waits in order.
//   - [Surplus] tracks the slots and queue entries that are still being released.
//   - [Verification] lets a call skip a check of the count if one has passed recently.
package semaphore
