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

// The holder's file descriptors for communicating with the parent.
const (
	fromParentFile = 3
	toParentFile   = 4
)

// Holder is the connection of the holder to its parent.
type Holder struct {
	parent   int
	out      *gob.Encoder
	reports  chan toHolder // for the supervisor; holds all that the parent sends
	finished atomic.Bool
	command  atomic.Int64               // see tree
	started  atomic.Pointer[startedJob] // nil until the child is started
}

// startedJob is what the holder needs to find the job without its parent.
type startedJob struct {
	survivors survivors
	orphans   orphans // zero unless it is the same as survivors
}

// ConnectToParent connects the holder to its parent. If the parent exits before the holder has
// finished, the holder kills what it can still find of the job, and exits. It lets the lock expire
// rather than releasing it, because it may have missed some processes.
func ConnectToParent() (*Holder, error) {
	in, out := os.NewFile(fromParentFile, "from parent"), os.NewFile(toParentFile, "to parent")
	if !isPipe(in) || !isPipe(out) {
		return nil, errInternal
	}
	h := &Holder{parent: os.Getppid(), out: gob.NewEncoder(out), reports: make(chan toHolder, 2)}
	go h.listen(receive[toHolder](gob.NewDecoder(in))) // ends with the process
	return h, nil
}

// listen handles the parent's messages, and then its exit.
func (h *Holder) listen(messages <-chan toHolder) {
	for m := range messages {
		orphans := h.started.Load().orphans // the parent sends nothing before it is told to start the child
		if m.Command != nil {
			h.command.Store(int64(m.Command.PID))
			orphans.remember(*m.Command)
			continue
		}
		if m.Reaped {
			h.command.Store(0)
			continue
		}
		orphans.remember(m.Awaited...)
		h.reports <- m
	}
	h.command.Store(0) // nothing would report that the ID is free for reuse
	if h.finished.Load() {
		return
	}
	if job := h.started.Load(); job != nil {
		for awaitExit(job.survivors, 0) != nil { // the lock is renewed meanwhile; its loss ends this process
			<-time.After(killLimit)
		}
	}
	os.Exit(1)
}

// Run tells the parent to start the child, and returns when the lock may be released. If the lock is
// lost, it stops the child and its descendants and returns an error.
//
// Signals are forwarded to the parent, because users may take the holder's process ID from the
// lock's label.
func (h *Holder) Run(environment []string, s *Supervisor, signals <-chan os.Signal) (result Result, lost error) {
	job := tree{root: h.parent, except: os.Getpid(), command: &h.command, group: chooseGroup(h.parent), subgroups: new(sync.Map)}
	_, _ = syscall.Setsid() // detach from terminal signals
	started := &startedJob{survivors: job}
	if job.group == nil {
		environment, started.orphans = markOrphans(environment)
		started.survivors = started.orphans
	}
	h.started.Store(started)
	v := s.validity()
	order := start{Environment: environment, Group: job.group, Before: time.Now().Add(v.Remaining - v.Timing.Margin), Validity: v}
	if err := h.out.Encode(toParent{Start: &order}); err != nil {
		return Result{}, err
	}
	go func() { // ends with the process
		for sig := range signals {
			if os.Getppid() == h.parent { // otherwise its process ID may have been reused
				_ = syscall.Kill(h.parent, sig.(syscall.Signal))
			}
		}
	}()
	ended := make(chan struct{})
	defer close(ended)
	go h.reportValidity(s, ended) // ends with this call, or once the parent reads its pipe again
	return s.run(h.reports, job)
}

// reportValidity keeps the parent's watchdog informed. It has its own goroutine, because a suspended
// parent blocks it. A lost lease is not reported, so that the job still gets its grace period.
func (h *Holder) reportValidity(s *Supervisor, ended <-chan struct{}) {
	for {
		interval := min(max(s.Timing().Margin/2, killInterval), checkInterval)
		select {
		case <-ended:
			return
		case <-time.After(interval):
		}
		if v := s.validity(); v.Remaining > 0 {
			_ = h.out.Encode(toParent{Validity: &v}) // it fails only if the parent has died
		}
	}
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
	_ = h.out.Encode(toParent{Finished: &finished{code}})
}
