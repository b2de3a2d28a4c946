// Package kubestore implements [quorum.Store] on the Leases of one Kubernetes namespace, using
// client-go.
//
//	clientset, err := kubernetes.NewForConfig(config)
//	...
//	store, err := kubestore.New("a", clientset.CoordinationV1().RESTClient(), "locks")
//
// One namespace of one cluster is one member of a quorum, so tolerating the failure of a cluster
// takes three clusters. To open a store from a DSN, see [Opener].
//
// # Requirements
//
// The package needs Kubernetes 1.14 or later, for coordination.k8s.io/v1, and is tested on 1.37.2.
// The clients' account needs only this Role:
//
//	apiVersion: rbac.authorization.k8s.io/v1
//	kind: Role
//	metadata:
//	  namespace: locks
//	  name: quorum
//	rules:
//	- apiGroups: [coordination.k8s.io]
//	  resources: [leases]
//	  verbs: [get, list, watch, create, update, delete]
//
// By default client-go limits a client to five requests per second, so set QPS in its config.
//
// # Expiry
//
// TTLs are exact, from 1 s. The server does not expire votes, and the timestamps in a Lease are
// ignored because they come from another machine's clock. Instead, a client considers a vote
// expired once it has seen it unchanged for its whole TTL, measured by a local clock that includes
// system suspend. The lock of a holder that died is therefore free after its TTL for a client that
// has watched it all the time, and after up to twice that for one that came later. It is never
// free early.
//
// Consequently, a new client's first attempt finds the lock of a dead holder held. Acquire waits
// and then succeeds. TryAcquire returns [quorum.ErrHeld] with the remaining time in Left, and the
// countdown continues across attempts of the same Locker. A command that does not wait, such as
// quorum run --wait 0, can never take over from a killed holder; let it wait for twice the TTL.
//
// Likewise, a quarantine ends for a client that has observed it for MaxTTL. If no process lives
// that long, initialize a new set with quorum init.
//
// # Requests
//
// The API server cannot run client code. The store reads the record and the lock's Lease, decides
// locally, and writes the Lease if its resource version is unchanged. It then rereads the record,
// and decides again if that has changed. A conflict is never reported as a held lock. Delayed and
// duplicated requests fail, because the resource version has changed. Requests that the API server
// rejects with status 429 have no effect. They are repeated after the response's Retry-After, if the
// call's timeout allows. New calls wait for the same time, but a renewal or release waits for at
// most a thirtieth of the TTL.
//
// Acquire takes three round trips, and one when it is rejected. Extend takes two, and Release one.
// The first Acquire of a new key takes two more. Reading or writing a lock's value takes two.
//
// Waiters are woken by a watch on the Lease, in no particular order.
//
// The network may drop a connection silently, or the address may move to another API server. After
// a timeout the store replaces connections that have been silent since the request, and after a
// server error it reconnects. Other requests on those connections, including the application's,
// are left to finish. To detect such failures, an idle watch reads the record every ten seconds.
//
// # Stored data
//
// The store keeps these Leases in the namespace. PREFIX is "quorum" by default.
//
//	PREFIX.set           the configuration and high-water mark of the store
//	PREFIX.DIGEST        a lock; its name is in the annotation quorumlock.github.io/name
//	PREFIX.value.DIGEST  a lock's value, which is kept for 30 days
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
//
// # Data loss
//
// The API server is stateless and its etcd writes to disk before it responds, so a restart loses
// nothing. If the record is missing, or resource versions have decreased because etcd was
// restored, the store is quarantined until a client has observed that for MaxTTL. It then resumes
// with higher fencing tokens; see [quorum.HighWater]. A new store looks the same, until quorum
// init or Locker.Init ends the quarantine.
//
// The following restores are not detected. Report them with quorum init --forgotten or
// Locker.Forgotten.
//
//   - A restore of etcd, if no running client has seen the lost state, if the revision
//     catches up before such a client notices, or if the restore raises the revision,
//     as etcd recommends for Kubernetes.
//   - A restore of objects with Velero or kubectl that overwrites the Leases in place, or
//     that restores the locks' Leases but keeps PREFIX.set. Velero does that by default,
//     so exclude the Leases from backups. If PREFIX.set itself is deleted and restored,
//     every client detects it.
package kubestore
