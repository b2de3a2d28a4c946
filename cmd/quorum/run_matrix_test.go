//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// worker writes to the witness file until it is signaled or finds the file "finish", and then for
// another second. Its exit code is the content of that file, or 1.
const worker = `#!/bin/sh
stop=
trap 'stop=1' TERM INT HUP QUIT
echo $$ >>workers
until [ -n "$stop" ] || [ -s finish ]; do echo work >>witness; echo progress; sleep 0.2; done
for i in 1 2 3 4 5; do echo drain >>witness; sleep 0.2; done
[ -z "$stop" ] || exit 1
exit $(cat finish)
`

// jobFiles are the programs that the commands of the matrix use.
var jobFiles = map[string]string{
	"worker":       worker,
	"inputs":       "a b",
	"Makefile":     "all: a b\na b:\n\t./worker\n",
	"package.json": `{"scripts": {"job": "./worker"}}`,
	"job.go": `package main
import ("os"; "os/exec")
func main() { c := exec.Command("./worker"); c.Stdout = os.Stdout; if c.Run() != nil { os.Exit(1) } }`,
	"pool.py": `import multiprocessing, os
if __name__ == "__main__":
    p = multiprocessing.Process(target=os.execl, args=("./worker", "worker"))
    p.start()
    p.join()
`,
}

// jobCommand is a command line as people write it. Those that are marked small are in every run.
type jobCommand struct {
	name, line  string
	small, root bool
}

var jobCommandLines = []jobCommand{
	{name: "program", line: `./worker`},
	{name: "sh", line: `sh -c './worker; echo done'`, small: true},
	{name: "bash", line: `bash -c './worker; echo done'`},
	{name: "exec", line: `sh -c 'exec ./worker'`},
	{name: "trap around a child", line: `sh -c 'trap "exit 1" TERM INT HUP QUIT; ./worker; echo done'`},
	{name: "trap that forwards", line: `sh -c 'trap "kill \$p; exit 1" TERM INT HUP QUIT; ./worker & p=$!; wait $p'`},
	{name: "trap that exits 0", line: `sh -c 'trap "kill \$p; exit 0" TERM INT HUP QUIT; ./worker & p=$!; wait $p'`, small: true},
	{name: "pipeline", line: `sh -c './worker | cat'`},
	{name: "pipeline with a log", line: `bash -c 'set -o pipefail; ./worker 2>&1 | tee log'`},
	{name: "parallel steps", line: `sh -c './worker >log 2>&1 & ./worker & wait'`, small: true},
	{name: "make", line: `make -j2`},
	{name: "xargs", line: `xargs -P2 -n1 -a inputs ./worker`},
	{name: "npm", line: `npm --offline --no-update-notifier run job`},
	{name: "go run", line: `go run job.go`},
	{name: "subprocess", line: `python3 -c 'import subprocess; subprocess.run("./worker")'`},
	{name: "multiprocessing", line: `python3 pool.py`},
	{name: "timeout", line: `timeout 600 ./worker`},
	{name: "timeout in a script", line: `sh -c 'timeout 600 ./worker; echo done'`, small: true},
	{name: "setpriv", line: asNobody + ` --reset-env ./worker`, root: true},
	{name: "su", line: `su nobody -s /bin/sh -c './worker; echo done'`, root: true},
}

// ending is a way in which a job ends.
type ending struct {
	name       string
	cause      func(*cell)
	small      bool
	terminal   bool // the job runs in an interactive shell
	outlastTTL bool // the workers continue until the lease could have expired
	onlyQuorum bool
	setting    string // an environment variable for quorum
}

func endings() []ending {
	all := []ending{
		{name: "success", cause: func(c *cell) { c.write("finish", "0") }},
		{name: "failure", cause: func(c *cell) { c.write("finish", "3") }},
		{name: "closed pipe", cause: func(c *cell) { _ = c.output.Close() }},
		{name: "Ctrl-C", cause: func(c *cell) { c.shell.send("\x03") }, terminal: true, small: true},
		{name: "hangup", cause: func(c *cell) { _ = c.shell.cmd.Process.Signal(syscall.SIGHUP) }, terminal: true},
		{name: "Ctrl-Z", cause: (*cell).suspendAndResume, terminal: true},
		{name: "SIGTERM to the command", cause: func(c *cell) { c.kill(c.command, syscall.SIGTERM) }, small: true},
		{name: "SIGKILL to the command", cause: func(c *cell) { c.kill(c.command, syscall.SIGKILL) }},
		{name: "SIGKILL to the parent", cause: func(c *cell) { c.kill(c.parent, syscall.SIGKILL) }, outlastTTL: true, onlyQuorum: true},
		{name: "SIGKILL to the holder", cause: func(c *cell) { c.kill(c.holder().Pid, syscall.SIGKILL) }, outlastTTL: true, onlyQuorum: true},
		{name: "SIGSTOP to the holder", cause: func(c *cell) { suspend(c.t, c.holder()) }, outlastTTL: true, onlyQuorum: true},
		{name: "max_hold", cause: func(*cell) {}, setting: "QUORUM_MAX_HOLD=10s", outlastTTL: true, onlyQuorum: true},
	}
	signals := map[string]syscall.Signal{
		"SIGTERM": syscall.SIGTERM, "SIGHUP": syscall.SIGHUP, "SIGQUIT": syscall.SIGQUIT, "SIGINT": syscall.SIGINT, "SIGKILL": syscall.SIGKILL,
	}
	for name, sig := range signals {
		for target, sign := range map[string]int{"the lock command": 1, "the group": -1} {
			all = append(all, ending{
				name:       name + " to " + target,
				cause:      func(c *cell) { c.kill(sign*c.locker, sig) },
				small:      sig == syscall.SIGTERM,
				outlastTTL: sig == syscall.SIGKILL,
			})
		}
	}
	return all
}

// cell is one job of the matrix.
type cell struct {
	t                       *testing.T
	dir, set                string
	locker, parent, command int // process IDs; locker is quorum run or flock
	shell                   *terminalSession
	output                  *os.File // the reading end of the job's standard output
}

func (c *cell) path(name string) string { return filepath.Join(c.dir, name) }
func (c *cell) read(name string) string { return outputFile(c.path(name)).String() }

func (c *cell) write(name, text string) {
	if err := os.WriteFile(c.path(name), []byte(text), 0o777); err != nil {
		c.t.Fatal(err)
	}
	if err := os.Chmod(c.path(name), 0o777); err != nil { // for workers of another user
		c.t.Fatal(err)
	}
}

func (c *cell) kill(pid int, sig syscall.Signal) {
	if err := syscall.Kill(pid, sig); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cell) holder() *os.Process { return holderOf(c.t, c.set, "key") }

func (c *cell) suspendAndResume() {
	c.shell.send("\x1a")
	time.Sleep(shortTTL + 2*time.Second)
	c.shell.send("fg\n")
}

// newCell creates a directory with the files of a job.
func newCell(t *testing.T) *cell {
	dir, err := os.MkdirTemp(filepath.Dir(binary), "job") // other users cannot enter t.TempDir
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := &cell{t: t, dir: dir, set: stores(t)}
	for name, text := range jobFiles {
		c.write(name, text)
	}
	for _, name := range []string{"witness", "workers", "finish"} {
		c.write(name, "")
	}
	return c
}

// start runs a command line under a lock, and waits for its first worker.
func (c *cell) start(lock, line string, e ending) {
	c.write("job", "echo $PPID $$ >command\nexec "+line)
	c.write("start", fmt.Sprintf("cd %s; ulimit -c 0; echo $$ >locker\nexec env %s %s sh job 2>errors", shell.Quote(c.dir), e.setting, lock))
	if e.terminal {
		c.shell = startShell(c.t, c.set)
		c.shell.send("sh " + shell.Quote(c.path("start")) + "\n")
	} else {
		cmd := testserver.Command(c.t, "sh", c.path("start"))
		cmd.Env, cmd.SysProcAttr = environment(c.set), &syscall.SysProcAttr{Setsid: true}
		reader, writer, err := os.Pipe() // large enough for all output
		if err != nil {
			c.t.Fatal(err)
		}
		defer writer.Close()
		c.output, cmd.Stdout = reader, writer
		if err := cmd.Start(); err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { _, _ = cmd.Wait(), reader.Close() })
	}
	eventually(c.t, time.Minute, "the work to start", func() bool { return c.read("witness") != "" })
	found := pids(c.t, c.path("command"), 2)
	c.locker, c.parent, c.command = pids(c.t, c.path("locker"), 1)[0], found[0], found[1]
}

// contend starts a second holder, which writes to the witness file.
func (c *cell) contend(lock string) *running {
	line := fmt.Sprintf("cd %s; exec %s sh -c 'echo contender >>witness'", shell.Quote(c.dir), lock)
	return start(c.t, testserver.Command(c.t, "sh", "-c", line), environment(c.set))
}

// overlaps lets the workers finish after the contender has run or the time is up. It reports whether
// any of them wrote after the contender had the lock.
func (c *cell) overlaps(contender *running, limit time.Duration) bool {
	select {
	case <-contender.ended:
	case <-time.After(limit):
	}
	if c.read("finish") == "" {
		c.write("finish", "0")
	}
	contender.expect(0)
	eventually(c.t, time.Minute, "the workers to exit", func() bool {
		return !slices.ContainsFunc(pids(c.t, c.path("workers"), len(strings.Fields(c.read("workers")))), alive)
	})
	return !strings.HasSuffix(c.read("witness"), "contender\n")
}

// play ends a job while a contender waits, and reports whether their work overlapped.
func (c *cell) play(lock string, command jobCommand, e ending) bool {
	c.start(lock, command.line, e)
	contender := c.contend(lock)
	e.cause(c)
	if e.outlastTTL {
		return c.overlaps(contender, shortTTL+2*time.Second)
	}
	return c.overlaps(contender, time.Second)
}

// quorumLock is the start of a command line that runs a program under the lock.
func quorumLock() string { return shell.Quote(binary) + " run --ttl " + shortTTL.String() + " key --" }

// The integration suite runs a corner of this matrix. make soak runs all of it, also under flock.
func TestWorkNeverOverlapsWithTheNextHolder(t *testing.T) {
	t.Parallel()
	whole := soak.Pick(false, true)
	var compared, ofQuorum, ofFlock atomic.Int32
	check := func(t *testing.T, command jobCommand, e ending) {
		program := strings.Fields(command.line)[0]
		if _, err := exec.LookPath(program); err != nil && program != "./worker" {
			t.Skip(err)
		}
		if command.root {
			needRoot(t)
		}
		c := newCell(t)
		overlapped := c.play(quorumLock(), command, e)
		if overlapped {
			t.Errorf("the work overlapped with the next holder; standard error:\n%s", c.read("errors"))
		}
		if !whole || e.onlyQuorum {
			return
		}
		compared.Add(1)
		if overlapped {
			ofQuorum.Add(1)
			t.Log("overlap under quorum")
		}
		if newCell(t).play("flock lock", command, e) {
			ofFlock.Add(1)
			t.Log("overlap under flock")
		}
	}
	var cells sync.WaitGroup
	slots := make(chan struct{}, 16) // the cells mostly sleep
	for _, e := range endings() {
		for _, command := range jobCommandLines {
			if whole || (command.small && e.small) {
				slots <- struct{}{}
				cells.Go(func() { // ends with the subtest
					defer func() { <-slots }()
					t.Run(command.name+"/"+e.name, func(t *testing.T) { check(t, command, e) })
				})
			}
		}
	}
	cells.Wait()
	if whole {
		t.Logf("overlaps in %d cells: %d under quorum, %d under flock", compared.Load(), ofQuorum.Load(), ofFlock.Load())
	}
}

// On a busy machine, the command can handle a signal for the whole group long before quorum run does.
func TestLockOutlastsASignalThatQuorumHandlesLate(t *testing.T) {
	t.Parallel()
	late := ending{cause: func(c *cell) {
		relay, _ := os.FindProcess(c.locker) // it cannot fail on Unix
		suspend(t, relay)
		c.kill(c.locker, syscall.SIGTERM)
		c.kill(c.command, syscall.SIGTERM)
		time.Sleep(600 * time.Millisecond)
		c.kill(c.locker, syscall.SIGCONT)
	}}
	c := newCell(t)
	command := jobCommand{line: `sh -c 'trap "kill \$p; exit 0" TERM; ./worker & p=$!; wait $p'`}
	if overlapped := c.play(quorumLock(), command, late); overlapped {
		t.Errorf("the work overlapped with the next holder; standard error:\n%s", c.read("errors"))
	}
}
