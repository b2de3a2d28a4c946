// Package kubestore implements [quorum.Store] on the Leases of one Kubernetes namespace, using
// client-go.
//
//	clientset, err := kubernetes.NewForConfig(config)
//	...
//	store, err := kubestore.New("a", clientset.CoordinationV1().RESTClient(), "locks")
//
// To open a store from a DSN, see [Opener]. docs/stores/kubernetes.md covers the required Role, expiry
// and restores.
//
// # Requests
//
// The API server cannot run client code. The store reads the record and the lock's Lease, decides
// locally, and writes the Lease if its resource version is unchanged. It then rereads the record,
// and decides again if that has changed. A conflict is never reported as a held lock. Delayed and
// duplicated requests fail, because the resource version has changed. Requests that the API server
// rejects with status 429 have no effect.
//
// Acquire takes three round trips, and one when it is rejected. Extend takes two, and Release one.
// The first Acquire of a new key takes two more. Reading or writing a lock's value takes two.
//
// Waiters are woken by a watch on the Lease, in no particular order.
//
// The timestamps in a Lease never expire a vote, because they come from another machine's clock. A client
// times a vote exactly, with a local clock that includes system suspend, so a lock is never free early.
// The countdown continues across attempts of the same Locker. If the holder's timestamp is more than its
// TTL old, the rejection has [quorum.RefusedError.Overdue] set, and even TryAcquire waits for the countdown.
// If the holder's clock is behind, a single attempt may therefore return ErrHeld only after the next renewal.
// If it is ahead, single attempts notice a crash that much later.
//
// A client detects data loss by a record that is missing or was created again, or by resource versions
// that have decreased. It therefore misses a restore of etcd that raises the revision, or whose revision
// catches up unobserved, and a restore of Leases that overwrites them in place or keeps the record.
//
// The network may drop a connection silently, or the address may move to another API server. After
// a timeout the store replaces connections that have been silent since the request, and after a
// reset or a server error it reconnects. Other requests on those connections, including the application's,
// are left to finish. To detect such failures, an idle watch reads the record every ten seconds.
//
// # Stored data
//
// The store keeps these Leases in the namespace. PREFIX is "quorum" by default.
//
//	PREFIX.set           the configuration and high-water mark of the store
//	PREFIX.DIGEST        a lock; its name is in the annotation quorumlock.github.io/name
//	PREFIX.value.DIGEST  a lock's value
//	quorum-server        detects two members that are the same namespace
//
// The data is stored as JSON in annotations: quorumlock.github.io/count holds the last fencing
// token, and quorumlock.github.io/votes the holders. The spec only displays the holder, for
// example in kubectl get leases.
//
// To free a lock manually, remove its holders and keep the counter:
//
//	kubectl annotate lease NAME quorumlock.github.io/votes-
//
// Deleting the Lease instead can repeat a fencing token. The store deletes unneeded Leases about
// ten minutes after their last use; see [Store.Clean].
package kubestore
