//go:build unix

package job

import (
	"encoding/gob"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// toParent is a message from the holder to the parent.
type toParent struct {
	Environment []string  // start the child with this environment
	Before      time.Time // but only before this time, after which the lock may be lost
	Group       *group    // and in this process group, unless it is nil
	Finished    bool      // the parent should exit
	Code        int       // with this code
	Timing      *Timing   // replaces the parent's Grace
}

// toHolder is the parent's only message. It reports that the child has exited.
type toHolder struct{ Code int }

// The holder's file descriptors for communicating with the parent.
const (
	fromParentFile = 3
	toParentFile   = 4
)

// Holder is the connection of the holder to its parent.
type Holder struct {
	parent   int
	out      *gob.Encoder
	ended    chan int // receives the child's exit code
	finished atomic.Bool
	command  atomic.Pointer[survivors] // the job without its parent; nil until the child is started
}

// ConnectToParent connects the holder to its parent. If the parent exits before the holder has
// finished, the holder kills what it can still find of the job, and exits. It lets the lock expire
// rather than releasing it, because it may have missed some processes.
func ConnectToParent() (*Holder, error) {
	in, out := os.NewFile(fromParentFile, "from parent"), os.NewFile(toParentFile, "to parent")
	if !isPipe(in) || !isPipe(out) {
		return nil, errInternal
	}
	h := &Holder{parent: os.Getppid(), out: gob.NewEncoder(out), ended: make(chan int, 1)}
	go func() { // ends with the process
		for m := range receive[toHolder](gob.NewDecoder(in)) {
			h.ended <- m.Code
		}
		if !h.finished.Load() {
			if left := h.command.Load(); left != nil {
				_ = awaitExit(*left, 0)
			}
			os.Exit(1)
		}
	}()
	return h, nil
}

// Run tells the parent to start the child and returns the child's exit code. If the lock is lost,
// it stops the child and its descendants and returns an error.
//
// Signals are forwarded to the parent, because users may take the holder's process ID from the
// lock's label.
func (h *Holder) Run(environment []string, s *Supervisor, signals <-chan os.Signal) (code int, lost error) {
	job := tree{root: h.parent, except: os.Getpid(), group: chooseGroup(h.parent), subgroups: new(sync.Map)}
	_, _ = syscall.Setsid() // detach from terminal signals
	var left survivors = job
	if job.group == nil {
		environment, left = markOrphans(environment)
	}
	h.command.Store(&left)
	start := toParent{Environment: environment, Group: job.group, Before: time.Now().Add(s.Lease.Remaining() - s.Margin), Timing: &Timing{s.Margin, s.Grace}}
	if err := h.out.Encode(start); err != nil {
		return 0, err
	}
	go func() { // ends with the process
		for sig := range signals {
			_ = syscall.Kill(h.parent, sig.(syscall.Signal))
		}
	}()
	s.onShorten = func(t Timing) { _ = h.out.Encode(toParent{Timing: &t}) } // it fails only if the parent has died
	return s.run(h.ended, job)
}

// Finish tells the parent to exit. The holder continues in the background, detached from the
// caller's standard streams.
func (h *Holder) Finish(code int) {
	h.finished.Store(true)
	_, _ = syscall.Setsid()
	_ = os.Chdir("/")
	if null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0); err == nil {
		_ = replaceFile(int(null.Fd()), 2)
	}
	_ = h.out.Encode(toParent{Finished: true, Code: code})
}
