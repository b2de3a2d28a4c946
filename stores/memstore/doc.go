// Package memstore implements an in-memory [quorum.Store], for locks between goroutines and for
// tests. It runs the reference model that all stores are tested against, so it supports expiry,
// fencing tokens, shared locks and queues.
//
//	locks, err := quorum.New(memstore.New("memory"))
//
// Stores created by [New] are independent. [Opener] accepts DSNs of the form memory://name, and
// equal names share their data.
//
// A store follows the clock of a testing/synctest bubble, as does a Locker. An hour of renewals then
// takes no real time.
//
// To test how a program handles data loss, use [Forgetful] and [Store.Restart].
package memstore
