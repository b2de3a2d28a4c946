//go:build linux

package torture

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// Five machines run cron jobs while an operator follows each procedure of docs/operations/deployment.md
// and docs/operations/membership.md.
// Every client is a short-lived CLI process, so recovery cannot rely on a running service.
func TestCronJobsRunExactlyOnceDuringOperations(t *testing.T) {
	t.Parallel()
	var servers []*testserver.RedisNode
	for range 8 {
		servers = append(servers, testserver.Redis(t, testserver.RedisConfig("appendonly yes")))
	}
	dir := t.TempDir()
	f := &fleet{t: t, command: filepath.Join(dir, "quorum"), runs: filepath.Join(dir, "runs"), stores: servers[:3]}
	testserver.Build(t, "../../../../cmd/quorum", f.command, ".")
	f.mustRun("init", "--yes")

	procedures := []struct {
		name string
		run  func()
	}{
		{"normal operation", func() {}},
		{"rolling restart", f.rollingRestart},
		{"replacing dead servers", f.replaceDeadServers},
		{"change to three other servers", func() { f.change(servers[3:6], "apply") }},
		{"restoring a backup", f.restoreBackup},
		{"change to five servers in steps", func() { f.change(servers[3:], "joining", "opened", "done") }},
	}
	for _, p := range procedures {
		first := f.ticks
		f.tickDuring(p.run, soak.Pick(5, 167))
		// The fifth machine is late: it starts the ticks from before the procedure after it.
		f.catchUp(first)
		f.checkRuns(p.name)
	}
	f.catchUp(f.ticks)
	f.checkRuns("the last tick")
	t.Logf("%d ticks completed exactly once", f.ticks)
}

// fleet is a group of machines with the same crontab and configuration.
type fleet struct {
	t       *testing.T
	command string
	runs    string // file to which each job appends its tick

	ticks, late int // next tick of the punctual machines and of the late one

	mu                sync.Mutex // held while jobs run
	stores, newStores []*testserver.RedisNode
}

func (f *fleet) run(args ...string) error {
	dsns := func(nodes []*testserver.RedisNode) (list string) {
		for _, node := range nodes {
			list += "redis://" + node.Addr + " "
		}
		return list
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), responseLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, f.command, args...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "QUORUM_TTL=10s", "QUORUM_MAX_TTL=10s", "QUORUM_CALL_LIMIT=4s",
		"QUORUM_STORES=" + dsns(f.stores), "QUORUM_NEW_STORES=" + dsns(f.newStores),
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("quorum %v: %w\n%s", args, err, out)
	}
	return nil
}

func (f *fleet) mustRun(args ...string) {
	f.t.Helper()
	if err := f.run(args...); err != nil {
		f.t.Fatal(err)
	}
}

// job runs one tick on one machine. Keys go out of use, so that later jobs do not repair them.
func (f *fleet) job(tick int) {
	err := f.run("run", "--wait", "1m", "--once", fmt.Sprint("tick-", tick), fmt.Sprint("job-", tick/3),
		"--", "sh", "-c", `echo "$QUORUM_TICK" >>"$0"`, f.runs)
	if err != nil {
		f.t.Error(err)
	}
}

// tick starts the next tick on four machines concurrently.
func (f *fleet) tick() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var machines sync.WaitGroup
	for range 4 {
		machines.Go(func() { f.job(f.ticks) })
	}
	machines.Wait()
	f.ticks++
}

// tickDuring runs ticks until procedure has returned and at least n have run.
func (f *fleet) tickDuring(procedure func(), n int) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var cron sync.WaitGroup
	defer cron.Wait()
	defer cancel()
	cron.Go(func() { // ends after n ticks once ctx is canceled
		for i := 0; (i < n || ctx.Err() == nil) && !f.t.Failed(); i++ {
			f.tick()
			pause(ctx, soak.Pick(time.Second, time.Millisecond))
		}
	})
	procedure()
}

func (f *fleet) catchUp(until int) {
	for ; f.late < until && !f.t.Failed(); f.late++ {
		f.job(f.late)
	}
}

// checkRuns ends the test unless every tick so far ran exactly once.
func (f *fleet) checkRuns(after string) {
	text, err := os.ReadFile(f.runs)
	if err != nil {
		f.t.Fatal(err)
	}
	for tick := range f.ticks {
		if n := strings.Count(string(text), fmt.Sprintf("tick-%d\n", tick)); n != 1 {
			f.t.Errorf("tick %d ran %d times", tick, n)
		}
	}
	if f.t.Failed() {
		f.t.Fatalf("failed after %s", after)
	}
}

// betweenJobs calls fn while no job is running.
func (f *fleet) betweenJobs(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

func (f *fleet) awaitSpare() {
	for deadline := time.Now().Add(responseLimit); ; pause(f.t.Context(), time.Second) {
		err := f.run("status", "--spare", "1")
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			f.t.Fatal(err)
		}
	}
}

func (f *fleet) rollingRestart() {
	for _, server := range f.stores {
		server.RestartEmpty()
		f.awaitSpare()
	}
}

func (f *fleet) replaceDeadServers() {
	for _, server := range f.stores {
		server.Stop()
		for range soak.Pick(1, 10) {
			f.tick()
		}
		server.RestartEmpty()
		f.awaitSpare()
	}
}

func (f *fleet) restoreBackup() {
	server := f.stores[0]
	redisCommand(f.t, server.Addr, "save")
	backup := server.CopyDisk()
	f.tick()
	f.betweenJobs(func() {
		server.RestartFrom(backup)
		f.mustRun("init", "--forgotten", "redis://"+server.Addr)
	})
	f.awaitSpare()
}

func (f *fleet) change(to []*testserver.RedisNode, steps ...string) {
	f.betweenJobs(func() { f.newStores = to })
	for _, step := range steps {
		f.mustRun("change", step)
		f.tick() // also waits for the jobs that started before the step
	}
	f.betweenJobs(func() { f.stores, f.newStores = to, nil })
	f.awaitSpare()
}
