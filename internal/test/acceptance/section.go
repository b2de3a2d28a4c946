//go:build unix

package acceptance

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// CriticalSection is a critical section that checks, independently of this library, that writers are
// exclusive and that fencing tokens increase. The zero value is ready to use.
type CriticalSection struct {
	mu               sync.Mutex
	writers, readers int   // currently inside
	highest          int64 // highest token seen
	highestWriter    int64 // highest token of a writer
	entries          int
	violations       []string

	clients   []*client     // in other processes, see listen
	expected  int           // number of clients: they all start together
	connected chan struct{} // closed when all clients have connected
	turns     Turns

	// queued, if set, returns the length of the queue in a majority of the stores. Each holder is
	// then kept in the section until all other clients are waiting.
	queued func() int
}

// Turns describes the order in which continuously contending clients entered.
type Turns struct {
	// Passed holds, for each entry, how many others entered while it waited.
	Passed []int
	// Fewest and Most are the lowest and highest entry counts when the first client finished.
	Fewest, Most int

	// repeatPaced runs the soak again with every holder waiting for the queue to fill.
	repeatPaced func(*testing.T) Turns
}

// Check fails the test unless the clients were served in request order. A client that is not
// scheduled during its turn misses it but keeps its place, so 5% of entries may be late. Without
// ordering, about 20% would be.
//
// Stores can only order the clients that are in their queues, and on a loaded machine a client may
// take several turns to connect, release or rejoin. If the order looks unfair, Check therefore
// judges a second run, in which the lock is only released once every other client is queued.
func (o Turns) Check(t *testing.T, clients int) {
	t.Helper()
	if !o.fair(t, clients) && (o.repeatPaced == nil || !o.repeatPaced(t).fair(t, clients)) {
		t.Error("the clients were not served in request order")
	}
}

func (o Turns) fair(t *testing.T, clients int) bool {
	t.Helper()
	passed := slices.Sorted(slices.Values(o.Passed))
	longest, p95 := passed[len(passed)-1], passed[len(passed)*95/100]
	t.Logf("%d clients entered %d to %d times each; entries by others during one wait: maximum %d, 95th percentile %d",
		clients, o.Fewest, o.Most, longest, p95)
	return o.Most-o.Fewest <= 4+o.Most/20 && p95 <= clients*13/10+2
}

// client is a worker in another process, which reports over a dedicated connection.
type client struct {
	pid         int64
	requestedAt int // number of entries when it last requested the lock
	entries     int
	waiting     bool // it has requested the lock and not yet entered
	done        bool
}

// Enter records that a writer with a token enters.
func (s *CriticalSection) Enter(token int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token <= s.highest {
		s.violations = append(s.violations, fmt.Sprintf("entry %d with token %d after %d", s.entries, token, s.highest))
	}
	s.writers++
	if s.writers > 1 || s.readers > 0 {
		s.violations = append(s.violations, fmt.Sprintf("entry %d: %d writers and %d readers are inside", s.entries, s.writers, s.readers))
	}
	s.highest, s.highestWriter = token, token
	s.entries++
}

// Leave records that a writer leaves.
func (s *CriticalSection) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writers--
}

func (s *CriticalSection) enterReader(token int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token <= s.highestWriter {
		s.violations = append(s.violations, fmt.Sprintf("entry %d: a reader has token %d after a writer's %d", s.entries, token, s.highestWriter))
	}
	s.readers++
	if s.writers > 0 {
		s.violations = append(s.violations, fmt.Sprintf("entry %d: a reader entered while a writer is inside", s.entries))
	}
	s.highest = max(s.highest, token)
	s.entries++
}

func (s *CriticalSection) leaveReader() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers--
}

// Entries returns the number of entries so far.
func (s *CriticalSection) Entries() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries
}

// Check fails the test unless there were n entries and no violation.
func (s *CriticalSection) Check(t *testing.T, n int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries != n {
		t.Errorf("%d entries, want %d", s.entries, n)
	}
	for _, violation := range s.violations {
		t.Error(violation)
	}
}

// Turns returns the order in which the clients entered.
func (s *CriticalSection) Turns() Turns {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.turns
}

// listen accepts reports from other processes and returns the socket path. It sends no response
// until all clients have connected.
func (s *CriticalSection) listen(t *testing.T, clients int) (path string) {
	t.Helper()
	s.expected, s.connected = clients, make(chan struct{})
	path = filepath.Join(t.TempDir(), "section")
	listen, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listen.Close() })
	go func() { // ends with the test
		for {
			conn, err := listen.Accept()
			if err != nil {
				return // closed with the test
			}
			go s.serve(t.Context(), conn) // ends with the client's process
		}
	}()
	return path
}

func (s *CriticalSection) serve(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	c := s.addClient()
	defer s.update(func() { c.done = true })
	select {
	case <-s.connected:
	case <-ctx.Done():
		return
	}
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		s.handle(c, lines.Text())
		if s.queued != nil && strings.HasPrefix(lines.Text(), reportEnter) {
			s.awaitOthers(ctx, c)
		}
		if _, err := fmt.Fprintln(conn, "ok"); err != nil {
			return
		}
	}
}

// awaitOthers returns once every unfinished client other than the holder is in the stores' queues.
func (s *CriticalSection) awaitOthers(ctx context.Context, holder *client) {
	queued := eventually(awaitLimit, func() bool {
		processes, allWaiting := s.waitingProcesses(holder)
		return ctx.Err() != nil || (allWaiting && s.queued() >= processes)
	})
	if !queued {
		s.update(func() {
			s.violations = append(s.violations, fmt.Sprintf("entry %d: the waiters did not join the queues", s.entries))
		})
	}
}

// waitingProcesses returns the number of processes with a waiting client, each of which has one
// queue entry. all reports whether every unfinished client other than the holder is waiting.
func (s *CriticalSection) waitingProcesses(holder *client) (n int, all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.violations) > 0 {
		return 0, true // the test has failed, so do not delay it
	}
	pids := map[int64]bool{}
	for _, c := range s.clients {
		switch {
		case c == holder || c.done:
		case c.waiting:
			pids[c.pid] = true
		default:
			return 0, false
		}
	}
	return len(pids), true
}

func (s *CriticalSection) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *CriticalSection) addClient() *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &client{}
	s.clients = append(s.clients, c)
	if len(s.clients) == s.expected {
		close(s.connected)
	}
	return c
}

// The messages that a client sends, one per line. A request is followed by the process ID, and an
// entry by the token.
const (
	reportRequest     = "request"
	reportEnter       = "enter"
	reportLeave       = "leave"
	reportEnterReader = "enter-reader"
	reportLeaveReader = "leave-reader"
	reportDone        = "done"
)

// handle records a line that a client reported.
func (s *CriticalSection) handle(c *client, line string) {
	report, argument, _ := strings.Cut(line, " ")
	number, err := strconv.ParseInt(argument, 10, 64)
	switch report {
	case reportRequest:
		s.update(func() { c.pid, c.requestedAt, c.waiting = number, s.entries, true })
		return
	case reportLeave:
		s.Leave()
		return
	case reportLeaveReader:
		s.leaveReader()
		return
	case reportDone:
		s.clientDone()
		return
	case reportEnter:
		s.Enter(number)
	case reportEnterReader:
		s.enterReader(number)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.violations = append(s.violations, "malformed report: "+line)
	}
	c.entries++
	c.waiting = false
	s.turns.Passed = append(s.turns.Passed, s.entries-1-c.requestedAt)
}

// clientDone compares the clients' entry counts when the first client finishes.
func (s *CriticalSection) clientDone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turns.Most > 0 {
		return // not the first
	}
	s.turns.Fewest = s.entries
	for _, c := range s.clients {
		s.turns.Fewest, s.turns.Most = min(s.turns.Fewest, c.entries), max(s.turns.Most, c.entries)
	}
}
