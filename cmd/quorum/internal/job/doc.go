// Package job runs a child process under a lock, using three cooperating processes.
//
// The relay is the process that the user started. It starts the parent, forwards signals to it, and
// exits with its status. The relay may have inherited children from a shell, such as the reader in
// 2> >(logger). The parent has none, so it can treat all its descendants as the job.
//
// The parent starts the holder, and then the child once the holder has the lock. As with flock(1),
// the child is in the relay's process group, so job control works as usual: Ctrl-C and Ctrl-Z reach
// the child directly, and a shell suspends and resumes both together. The parent then leaves that
// group, and so outlives a SIGKILL for the relay or the whole group. In that case it kills the job.
//
// When the child has exited, the parent decides when the job no longer needs the lock; see
// [Parent.checkRelease].
//
// The holder acquires and renews the lock. Once it has the lock it leaves the terminal's session, so
// that it keeps renewing while the child is suspended. If the lock is lost, it terminates the job
// before another client can acquire the lock. It releases the lock at the end; the parent does not
// wait for slow stores. The parent and the holder also stop the job if the other one dies, and the
// parent does so, without a SIGTERM, if the holder is suspended; see [watchdog]. Without the parent,
// the holder cannot always find all descendants. In ps, the parent is quorum supervise and the holder
// is quorum hold.
//
// A process that is forked just as a signal is forwarded can miss it. It then keeps the lock until it
// exits or receives another signal.
//
// On Linux the parent adopts orphans, so every process of the job remains its descendant. On other
// systems, orphans are found by their process group; see [group]. Without a controlling terminal, the
// job has its own group, all of which is stopped. On a terminal, it shares the relay's group. Other
// members, such as a pager, keep running, but every orphan that is younger than the job is stopped,
// even if another command left it behind. An orphan that has left the group is not found, and does
// not keep the lock.
package job
