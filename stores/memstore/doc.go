// Package memstore implements an in-memory [quorum.Store], for locks between goroutines and for
// tests. It runs the reference model that all stores are tested against, so it supports expiry,
// fencing tokens, shared locks and queues.
//
//	locks, err := quorum.New(memstore.New("memory"))
//
// Stores created by [New] are independent. [Opener] accepts DSNs of the form memory://name, and
// equal names share their data.
//
// A store and a Locker that are created in a testing/synctest bubble follow its clock. An hour of
// renewals then takes no real time. Create both in the bubble that uses them.
//
// To test how a program handles data loss, use [Forgetful] and [Store.Restart].
package memstore
