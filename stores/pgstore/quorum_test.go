//go:build linux

package pgstore_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// TestSetOfThree runs the acceptance suite on three servers, with separate schemas for each check.
func TestSetOfThree(t *testing.T) {
	t.Parallel()
	var nodes []*testserver.PostgresNode
	for range 3 {
		nodes = append(nodes, testserver.Postgres(t))
	}
	acceptance.Suite{TTL: time.Second, New: func(t *testing.T) []acceptance.Member {
		var members []acceptance.Member
		for i, node := range nodes {
			schema, p := newSchema(), pool(t, node.URL())
			s, err := pgstore.New("node"+strconv.Itoa(i), p, pgstore.Schema(schema))
			if err == nil {
				err = s.Setup(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, acceptance.Member{Store: s, Forget: func() {
				run(t, p, fmt.Sprintf("truncate %s.lock", schema))
			}})
		}
		return members
	}}.Run(t)
}

// Ten processes contend for one lock while one server is killed and restarted and another stalls.
func TestTenProcessesNeverOverlapWhileServersFail(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 10, Rounds: soak.Pick(15, 200),
		Options: []quorum.Option{
			quorum.TTL(15 * time.Second), quorum.MaxTTL(15 * time.Second), quorum.CallLimit(300 * time.Millisecond),
		},
		Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
			return quorum.Open(ctx, dsns, pgstore.Opener())
		},
	}
	if acceptance.Worker() {
		soak.Run(t)
		return
	}
	var nodes []*testserver.PostgresNode
	for i := range 3 {
		node := testserver.Postgres(t)
		nodes = append(nodes, node)
		soak.DSNs = append(soak.DSNs, fmt.Sprintf("%s&name=node%d&pool_max_conns=4", node.URL(), i))
	}
	soak.InjectFaults = func(entered func() int) {
		total := soak.Processes * soak.Rounds
		wait := func(n int) {
			acceptance.Poll(t, 2*time.Minute, "the workers to make progress", func() bool { return entered() >= n || t.Failed() })
		}
		wait(total / 4)
		nodes[0].Stop()
		wait(total / 3)
		nodes[0].Restart()
		wait(total / 2)
		nodes[1].Stall()
		at, end := entered(), time.Now().Add(5*time.Second)
		acceptance.Poll(t, time.Minute, "progress during the stall", func() bool { return entered() >= at+20 || time.Now().After(end) })
		nodes[1].Resume()
	}
	soak.Run(t)
}

// The lock of a process that received SIGKILL is free after its TTL.
func TestKilledHoldersLockExpires(t *testing.T) {
	const ttl = 2 * time.Second
	open := func() (*quorum.CombinedStore, *quorum.Locker) {
		set, err := quorum.Open(t.Context(), []string{os.Getenv("QUORUM_HOLDER")}, pgstore.Opener())
		if err != nil {
			t.Fatal(err)
		}
		l, err := quorum.New(set, quorum.TTL(ttl), quorum.MaxTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		return set, l
	}
	if os.Getenv("QUORUM_HOLDER") != "" { // the holder
		_, l := open()
		acceptance.Acquire(t, l, "job")
		fmt.Println("held")
		<-t.Context().Done() // it is killed
		return
	}
	t.Setenv("QUORUM_HOLDER", shared(t).URL()+"&name=a&schema="+newSchema())
	_, l := open()
	defer func() { _ = l.Close(context.WithoutCancel(t.Context())) }()
	acceptance.Initialize(t, l)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "held"; {
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	status, err := l.Inspect(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range status.Stores[0].State.Holders {
		if h.Left > ttl {
			t.Errorf("the vote of a dead process lasts for %v, want at most %v", h.Left, ttl)
		}
	}
	acceptance.Cycle(t, l, "job")
}

// One process is killed, and one transfers its lease to another.
func TestCrashAndLeaseTransferBetweenProcesses(t *testing.T) {
	t.Parallel()
	p := acceptance.TakeOver{
		Options: []quorum.Option{quorum.TTL(5 * time.Second), quorum.MaxTTL(5 * time.Second)},
		Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
			return quorum.Open(ctx, dsns, pgstore.Opener())
		},
	}
	if !acceptance.Worker() {
		p.DSNs = []string{shared(t).URL() + "&name=a&schema=" + newSchema()}
	}
	p.Run(t)
}

// Eight processes with two waiters each queue on three servers. All acquire the lock equally often.
func TestProcessesAcquireFairly(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 8, Workers: 2, Rounds: soak.Pick(10, 20),
		Options: []quorum.Option{quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(15 * time.Second)},
		Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
			return quorum.Open(ctx, dsns, pgstore.Opener())
		},
	}
	if !acceptance.Worker() {
		for i := range 3 {
			soak.DSNs = append(soak.DSNs, fmt.Sprintf("%s&name=node%d&pool_max_conns=3", testserver.Postgres(t).URL(), i))
		}
	}
	turns := soak.Run(t)
	if !acceptance.Worker() {
		turns.Check(t, 16)
	}
}
