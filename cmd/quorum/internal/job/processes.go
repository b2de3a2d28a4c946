//go:build unix

package job

import (
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// process is an entry in the process table.
type process struct {
	pid, parent, group int
	state              byte // as in ps: Z is a zombie, T is stopped
	name               string
	started            uint64 // distinguishes processes that had the same ID; known only on Linux and macOS
	ignored            uint64 // the ignored signals; bit 0 is signal 1
}

func (p process) ignores(sig syscall.Signal) bool { return p.ignored&(1<<(sig-1)) != 0 }

// Process identifies a process of the job.
type Process struct {
	PID     int
	Name    string
	Started uint64 // see process
}

func (p Process) String() string { return fmt.Sprintf("%s (pid %d)", p.Name, p.PID) }

// maxDescribed keeps a message so small that it never fills the pipe to a suspended holder.
const maxDescribed = 100

func describe(all []process) (described []Process) {
	for _, p := range all[:min(len(all), maxDescribed)] {
		described = append(described, Process{p.pid, p.name, p.started})
	}
	return described
}

// tree is the set of descendants of the parent, excluding the holder.
type tree struct {
	root, except int
	// command holds the child's process ID until it has been reaped. The child belongs to the tree even
	// if the process table lacks it. It may be nil.
	command *atomic.Int64
	group   *group // also includes these processes and their descendants; may be nil
	// subgroups holds the process groups that processes of the tree have been seen to lead. Their
	// orphans belong to the tree even after the leader has exited. It is used only with group.
	subgroups *sync.Map
}

func (t tree) inSubgroup(p process) (found bool) {
	if t.subgroups != nil {
		_, found = t.subgroups.Load(p.group)
	}
	return found
}

func (t tree) commandPID() int {
	if t.command == nil {
		return 0
	}
	return int(t.command.Load())
}

func listsChild(table []process, parent, pid int) bool {
	return slices.ContainsFunc(table, func(p process) bool { return p.pid == pid && p.parent == parent })
}

// unlistedProcess returns what can be known about a process without the process table. One that is gone
// counts as a zombie.
func unlistedProcess(pid, parent int) process {
	group, err := syscall.Getpgid(pid)
	p := process{pid: pid, parent: parent, group: group, state: 'R', name: "hidden process"}
	if err == syscall.ESRCH || isZombie(pid) {
		p.state = 'Z'
	}
	return p
}

func (t tree) list() []process {
	all, _ := processTable()
	return t.within(all)
}

func (t tree) within(all []process) (found []process) {
	known := []int{t.root}
	if pid := t.commandPID(); pid != 0 && !listsChild(all, t.root, pid) { // /proc may also be missing, or belong to another PID namespace
		known, found = append(known, pid), append(found, unlistedProcess(pid, t.root))
	}
	for i := 0; i < len(known); i++ {
		for _, p := range append(slices.Clip(all), hiddenChildren(known[i], all)...) {
			belongs := p.parent == known[i] || t.group.contains(p) || t.inSubgroup(p)
			if belongs && p.pid != t.except && !slices.Contains(known, p.pid) {
				known = append(known, p.pid)
				found = append(found, p)
				if t.group != nil && t.subgroups != nil && p.group == p.pid {
					t.subgroups.Store(p.group, nil)
				}
			}
		}
	}
	return found
}

// signal signals all processes of the tree.
func (t tree) signal(sig syscall.Signal) {
	for _, p := range t.list() {
		_ = syscall.Kill(p.pid, sig)
	}
}

func (t tree) killStopped() {
	for _, p := range t.list() {
		if p.state == 'T' {
			_ = syscall.Kill(p.pid, syscall.SIGKILL)
		}
	}
}

// running reports whether any process in the tree may still be running, ignoring zombies.
func (t tree) running() bool {
	all, complete := processTable()
	return !complete || slices.ContainsFunc(t.within(all), func(p process) bool { return p.state != 'Z' })
}

// orphans identifies the job in case the parent itself is killed and its tree dissolves. This works
// only on Linux. Any one field is sufficient, because a nested quorum run replaces lock, a script may
// unset QUORUM_HELD, and the environment of another user's process cannot be read.
type orphans struct {
	lock   []string // the key, token and expiry time, whose combination is unique to the child
	marker string   // a random entry in QUORUM_HELD, which a nested quorum run passes on
	// known has the start time of each process that the parent has named or that was found before,
	// by process ID.
	known *sync.Map
}

// markOrphans returns the environment with which to start a child, and the child's descendants.
func markOrphans(environment []string) (marked []string, o orphans) {
	o.marker = " run:" + rand.Text()
	o.known = new(sync.Map)
	for _, v := range environment {
		switch name, _, _ := strings.Cut(v, "="); name {
		case "QUORUM_KEY", "QUORUM_TOKEN", "QUORUM_VALID_UNTIL":
			o.lock = append(o.lock, v)
		case "QUORUM_HELD":
			v += o.marker
		}
		marked = append(marked, v)
	}
	return marked, o
}

// remember adds processes that the parent has named. It does nothing for the zero value.
func (o orphans) remember(processes ...Process) {
	for _, p := range processes {
		if o.known != nil {
			o.known.Store(p.PID, p.Started)
		}
	}
}

// within returns the living processes that belong to the job, including their descendants.
func (o orphans) within(all []process) (found []process) {
	for _, p := range all {
		if p.state != 'Z' && o.includes(p) {
			found = append(found, p)
		}
	}
	for i := 0; i < len(found); i++ {
		o.known.Store(found[i].pid, found[i].started)
		for _, p := range all {
			if p.parent == found[i].pid && p.state != 'Z' && !slices.Contains(found, p) {
				found = append(found, p)
			}
		}
	}
	return found
}

func (o orphans) includes(p process) bool {
	if started, ok := o.known.Load(p.pid); ok && started == p.started {
		return true
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.pid))
	return err == nil && o.matches(strings.Split(string(text), "\x00"))
}

func (o orphans) matches(environment []string) bool {
	marked := func(v string) bool { return strings.HasPrefix(v, "QUORUM_HELD=") && strings.Contains(v, o.marker) }
	missing := func(v string) bool { return !slices.Contains(environment, v) }
	return slices.ContainsFunc(environment, marked) || !slices.ContainsFunc(o.lock, missing)
}

func (o orphans) signal(sig syscall.Signal) {
	all, _ := processTable()
	for _, p := range o.within(all) {
		_ = syscall.Kill(p.pid, sig)
	}
}

func (o orphans) running() bool {
	all, complete := processTable()
	return !complete || len(o.within(all)) > 0
}
