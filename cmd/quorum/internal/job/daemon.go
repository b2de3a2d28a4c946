//go:build unix

package job

import (
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// workers returns the living processes of the job that keep the lock, with ancestors first. complete is
// false if the list may lack a process.
func (p *Parent) workers() (found []process, complete bool) {
	if adoptsOrphans && isOnlyChild(p.holder) { // spares most jobs the cost of the process table
		return nil, true
	}
	all, complete := processTable()
	for _, q := range p.job().within(all) { // the child precedes its descendants
		if q.pid == p.command {
			p.observeCommand(q)
		}
		if q.state != 'Z' && (q.pid == p.command || !p.isDaemon(q)) {
			found = append(found, q)
		}
	}
	return found, complete
}

// observeCommand notes whether the child passes an ignored SIGHUP on to its descendants.
func (p *Parent) observeCommand(command process) {
	p.inheritsNohup = p.inheritsNohup || command.usesNohup()
}

// observeRunningCommand is called periodically, for systems on which the child's exit is too late.
func (p *Parent) observeRunningCommand() {
	if p.command != 0 && !showsSignalsAfterExit {
		command, _ := readProcess(p.command)
		p.observeCommand(command)
	}
}

// observeExitingCommand is the last chance to observe a child that may be about to be reaped. If the
// system does not show its signals, its name has to suffice.
func (p *Parent) observeExitingCommand() {
	if p.command == 0 {
		return
	}
	if command, visible := readProcess(p.command); visible && showsSignalsAfterExit {
		p.observeCommand(command)
	} else if filepath.Base(p.plan.Path) == "nohup" {
		p.inheritsNohup = true
	}
}

// usesNohup reports whether a process ignores SIGHUP, as under nohup. One that also ignores SIGTERM is
// protecting its cleanup instead.
func (p process) usesNohup() bool { return p.ignores(syscall.SIGHUP) && !p.ignores(syscall.SIGTERM) }

// isDaemon reports whether a process has left the child's session or ignores SIGHUP, and has also
// given up the child's output. Neither is sufficient alone: su -c starts a session, and many workers
// write to a log file.
func (p *Parent) isDaemon(q process) bool {
	session, err := unix.Getsid(q.pid)
	if err != nil && err != syscall.EPERM { // some systems hide other sessions
		return false // it has just exited, and may have forked first
	}
	leftSession := session != p.session
	survivesHangup := q.usesNohup() && !p.inheritsNohup
	return (leftSession || survivesHangup) && !mayWriteTo(q.pid, outputFiles())
}

// outputFiles returns the standard output and error that the child has inherited, except /dev/null,
// which is also where daemons write.
func outputFiles() (files []os.FileInfo) {
	null, _ := os.Stat(os.DevNull)
	for _, stream := range []*os.File{os.Stdout, os.Stderr} {
		if info, err := stream.Stat(); err == nil && !os.SameFile(info, null) {
			files = append(files, info)
		}
	}
	return files
}
