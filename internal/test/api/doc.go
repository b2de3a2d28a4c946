// Package api tests package quorum through its public API. The scenarios run on memory stores with injected
// faults, mostly in the simulated time of testing/synctest. Package testbed has the setup, and each other
// subdirectory tests one topic:
//
//   - locks: acquiring, renewing, releasing, marshaling and closing
//   - waiting: queues, fairness, handovers and polling
//   - primitives: semaphores, read locks, groups, elections, Once and values
//   - recovery: stores that lose data, tokens and leftover votes
//   - membership: changes of the set, nested sets and misconfigured clients
//   - operations: options, Init, Inspect, Force, events and errors
package api
