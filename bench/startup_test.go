//go:build linux

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// program is a command that runs another under a lock.
type program struct {
	name string
	env  []string
	args []string // the command follows them
}

// startup measures the cost of running a command under a free lock. Programs that
// are not installed are omitted.
func startup(b *testing.B, r *report) {
	programs, samples := lockPrograms(b), map[string][]sample{}
	for range planned(11, 0).rounds {
		for _, p := range programs {
			samples[p.name] = append(samples[p.name], p.run(b))
		}
	}
	t := &setting{samples: samples}
	for _, p := range programs {
		samples[p.name] = append(samples[p.name], p.memory(b))
		t.rows = append(t.rows, row{name: p.name})
	}
	r.show("startup", t.figures("Program", []column{
		{"Time (ms)", "took", oneDecimal}, {"CPU (ms)", "cpu", oneDecimal}, {"Memory (MiB)", "memory", oneDecimal}, {"Private memory (MiB)", "private", oneDecimal},
	}))
}

// lockPrograms builds the CLI and starts the servers.
func lockPrograms(b *testing.B) []program {
	b.Helper()
	dir, s := b.TempDir(), start(b, 3, 0)
	etcd, consul := "etcd://"+etcdBackend.start(b, false), "consul://"+consulBackend.start(b, false)
	quorum := filepath.Join(dir, "quorum")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", quorum, ".")
	build.Dir = "../cmd/quorum"
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	var redis []string
	for _, addr := range s.addrs {
		redis = append(redis, "redis://"+addr)
	}
	all := []program{{name: "flock", args: []string{"flock", filepath.Join(dir, "lock")}}}
	for _, c := range []struct {
		name   string
		stores []string
	}{{"file store", []string{"file:" + filepath.Join(dir, "locks")}}, {"1 Redis server", []string{"redis://" + testserver.Redis(b, testserver.RedisConfig("appendonly no")).Addr}}, {"3 Redis servers", redis}, {"etcd", []string{etcd}}, {"Consul", []string{consul}}} {
		env := []string{"QUORUM_STORES=" + strings.Join(c.stores, " ")}
		init := exec.Command(quorum, "init", "--yes")
		init.Env = append(os.Environ(), env...)
		if out, err := init.CombinedOutput(); err != nil {
			b.Fatalf("quorum init for %s: %v: %s", c.name, err, out)
		}
		all = append(all, program{"quorum run, " + c.name, env, []string{quorum, "run", "job", "--"}})
	}
	all = append(all,
		program{"etcdctl lock", nil, []string{"etcdctl", "--endpoints=" + strings.TrimPrefix(etcd, "etcd://"), "lock", "job"}},
		program{"consul lock", nil, []string{testserver.Require(b, "consul"), "lock", "-shell=false", "-http-addr=" + strings.TrimPrefix(consul, "consul://"), "job"}})
	return slices.DeleteFunc(all, func(p program) bool {
		_, err := exec.LookPath(p.args[0])
		return err != nil
	})
}

func (p program) command(command ...string) *exec.Cmd {
	cmd := exec.Command(p.args[0], append(p.args[1:len(p.args):len(p.args)], command...)...)
	cmd.Env = append(os.Environ(), p.env...)
	return cmd
}

// run runs the command true once.
func (p program) run(b *testing.B) sample {
	b.Helper()
	cmd, began := p.command("true"), time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%s: %v: %s", p.name, err, out)
	}
	used := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return sample{"took": micros(time.Since(began)) / 1000, "cpu": micros(used) / 1000}
}

// memory measures the program's processes while a command runs, in MiB. Shared pages count once.
// Memory that is not private is the mapped executable, which the system can evict.
func (p program) memory(b *testing.B) sample {
	b.Helper()
	pipe := filepath.Join(b.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		b.Fatal(err)
	}
	cmd := p.command("cat", pipe)
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	end, err := os.OpenFile(pipe, os.O_WRONLY, 0) // returns when cat has opened it, so the lock is held
	if err != nil {
		b.Fatal(err)
	}
	memory, private := proportional(cmd.Process.Pid)
	_ = end.Close()
	if err := cmd.Wait(); err != nil {
		b.Fatalf("%s: %v", p.name, err)
	}
	return sample{"memory": memory / 1024, "private": private / 1024}
}

// proportional sums the memory of a process and its descendants, except cat, in KiB.
func proportional(pid int) (all, private float64) {
	proc := fmt.Sprintf("/proc/%d/", pid)
	if name, _ := os.ReadFile(proc + "comm"); string(name) == "cat\n" {
		return 0, 0
	}
	rollup, _ := os.ReadFile(proc + "smaps_rollup")
	for line := range strings.Lines(string(rollup)) {
		if size, ok := strings.CutPrefix(line, "Pss:"); ok {
			all += number(size)
		} else if size, ok := strings.CutPrefix(line, "Private_Dirty:"); ok {
			private += number(size)
		}
	}
	children, _ := filepath.Glob(proc + "task/*/children")
	for _, file := range children {
		text, _ := os.ReadFile(file)
		for child := range strings.FieldsSeq(string(text)) {
			a, p := proportional(int(number(child)))
			all, private = all+a, private+p
		}
	}
	return all, private
}
