// Package job runs a child process under a lock, using two cooperating processes.
//
// The parent is the process that the user started. Like flock(1), it starts the child in the
// parent's process group, waits for it, and exits with its status. Job control therefore works as
// usual: Ctrl-C and Ctrl-Z reach the child directly, and a shell suspends and resumes both
// together.
//
// The holder is a second process started by the parent, which acquires and renews the lock. Once
// it has the lock it leaves the terminal's session, so that it keeps renewing while the child is
// suspended. If the lock is lost, it terminates the child and its descendants before another
// client can acquire the lock. It releases the lock at the end; the parent does not wait for slow
// stores.
//
// If the process that the user started has inherited children, it only relays signals and the exit
// status, and a new process becomes the parent. See [Relay].
package job
