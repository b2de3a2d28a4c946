//go:build unix

package acceptance

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Soak runs several processes that contend for one lock, and checks mutual exclusion with a [CriticalSection].
type Soak struct {
	Processes, Rounds int
	Workers           int             // goroutines per process; the default is 1
	Readers           int             // how many of the workers are readers
	Options           []quorum.Option // shared by all processes
	DSNs              []string
	// Open opens the set in each process.
	Open func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error)
	// InjectFaults runs concurrently with the workers and may stop and restart servers; entered returns the number
	// of entries so far.
	InjectFaults func(entered func() int)
	// Paced makes each holder keep the lock until all other workers are queued.
	Paced bool
}

// Worker reports whether this is a child process of a soak, which must not start servers.
func Worker() bool { return os.Getenv(soakDSNs) != "" }

const (
	soakDSNs    = "QUORUM_SOAK_DSNS"
	soakSection = "QUORUM_SOAK_SECTION"
)

// Run runs the soak and returns the order in which the workers acquired the lock. Child processes
// re-execute the test up to this call and then act as workers. The test may therefore only start
// servers, and only if [Worker] returns false.
func (s Soak) Run(t *testing.T) Turns {
	s.Workers = max(s.Workers, 1)
	if Worker() {
		s.work(t)
		return Turns{}
	}
	turns := s.run(t)
	turns.repeatPaced = func(t *testing.T) Turns {
		s.InjectFaults, s.Paced = nil, true
		return s.run(t)
	}
	return turns
}

// run starts the processes and waits for them.
func (s Soak) run(t *testing.T) Turns {
	set, err := s.Open(t.Context(), s.DSNs)
	if err != nil {
		t.Fatal(err)
	}
	l, err := quorum.New(set, s.Options...)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(context.WithoutCancel(t.Context())) }()
	Initialize(t, l)
	section := &CriticalSection{}
	if s.Paced {
		section.queued = func() int { return majorityQueue(t.Context(), l, "job") }
	}
	path := section.listen(t, s.Processes*s.Workers)
	var wait sync.WaitGroup
	for i := range s.Processes {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), soakDSNs+"="+strings.Join(s.DSNs, " "), soakSection+"="+path)
		wait.Go(func() {
			if text, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("process %d: %v\n%s", i, err, text)
			}
		})
	}
	if s.InjectFaults != nil {
		s.InjectFaults(section.Entries)
	}
	wait.Wait()
	section.Check(t, s.Processes*s.Workers*s.Rounds)
	return section.Turns()
}

// majorityQueue returns the length that the queue for key reaches in a majority of the stores.
// Waiters join the queues of the other stores only if one of that majority fails or is slow.
func majorityQueue(ctx context.Context, l *quorum.Locker, key string) int {
	status, err := l.Inspect(ctx, key)
	if err != nil {
		return 0
	}
	var lengths []int
	for _, store := range status.Stores {
		lengths = append(lengths, store.State.Waiting)
	}
	slices.Sort(lengths)
	return lengths[(len(lengths)-1)/2]
}

// work runs the workers of one process.
func (s Soak) work(t *testing.T) {
	store, err := s.Open(t.Context(), strings.Fields(os.Getenv(soakDSNs)))
	if err != nil {
		t.Fatal(err)
	}
	l, err := quorum.New(store, s.Options...)
	if err != nil {
		t.Fatal(err)
	}
	var wait sync.WaitGroup
	for i := range s.Workers {
		wait.Go(func() {
			if err := s.rounds(t.Context(), l, i < s.Readers); err != nil {
				t.Error(err)
			}
		})
	}
	wait.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := l.Close(ctx); err != nil {
		t.Log(err) // a member that is down keeps its votes until their TTL
	}
}

// rounds runs one worker.
func (s Soak) rounds(ctx context.Context, l *quorum.Locker, reads bool) error {
	section, err := net.Dial("unix", os.Getenv(soakSection))
	if err != nil {
		return err
	}
	defer func() { _ = section.Close() }()
	replies := bufio.NewReader(section)
	report := func(line string) {
		if err == nil {
			_, err = fmt.Fprintln(section, line)
		}
		if err == nil {
			_, err = replies.ReadString('\n')
		}
	}
	enter, leave, mode := reportEnter, reportLeave, []quorum.Option(nil)
	if reads {
		enter, leave, mode = reportEnterReader, reportLeaveReader, []quorum.Option{quorum.Shared()}
	}
	for range s.Rounds {
		report(fmt.Sprint(reportRequest, " ", os.Getpid()))
		limited, cancel := context.WithTimeout(ctx, 2*time.Minute)
		lease, failed := l.Acquire(limited, "job", mode...)
		cancel()
		if failed != nil {
			return failed
		}
		report(fmt.Sprint(enter, " ", lease.Token()))
		report(leave)
		_ = lease.Release(ctx) // the Locker retries failed releases
	}
	report(reportDone)
	return err
}
