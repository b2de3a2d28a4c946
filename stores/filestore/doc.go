// Package filestore implements [quorum.Store] in a directory, for the processes of one machine. It
// needs no server.
//
//	store, err := filestore.New("host", "/var/lib/report/locks")
//	if err != nil {
//		return err
//	}
//	defer store.Close()
//	locks, err := quorum.New(store)
//
// All processes must use the same store name. [Opener] accepts DSNs of the form
// file:/var/lib/report/locks?name=host; name is the only parameter.
//
// # Requirements
//
// The store requires Linux or macOS; elsewhere [New] returns [quorum.ErrUnsupported]. The directory
// must be on a local file system that honors fsync(2). All processes must see the same boot ID and
// uptime, as containers on one Linux kernel do unless they have separate time namespaces.
//
// The directory is created if it is missing. It must be owned by the user, or by root and a group
// with read, write and execute permission. World-writable directories and symbolic links are
// rejected.
//
// # Stored data
//
// The directory contains the store's state in the file "record", an empty file "lock", and a small
// file for each key in one of 256 subdirectories. Calls remove a few idle files at a time, about
// ten minutes after their last use. The subdirectory "values" has a file for each lock value; see
// quorum.Lease.SetValue. The subdirectory "expiry" lists the empty values by the day on which
// they expire.
//
// The file "lock" is locked only during a call, not for the duration of a lease.
//
// # Timing and safety
//
// Leases use the machine's uptime, including suspend time, with microsecond precision. The minimum
// TTL is 10 ms. Changing the wall clock does not affect expiry. The lease of a killed process
// expires after its TTL. A reboot ends all leases, and fencing tokens continue to increase, even
// after a power failure.
//
// If the file system records birth times, the store detects that its directory was emptied, and is
// then quarantined for MaxTTL. It cannot detect that the directory was replaced by a new one while
// locks were held; programs that start afterwards use the new one.
//
// Even on a network file system, the locks are for one machine only. If two machines use the
// directory, it stays in quarantine and grants no locks.
//
// # Troubleshooting
//
// [Store.Advice] reports unsafe properties of the directory. An error about a corrupt file names
// the file. If it cannot be repaired, remove the file "record"; the store treats that as data loss
// and is quarantined for MaxTTL.
package filestore
