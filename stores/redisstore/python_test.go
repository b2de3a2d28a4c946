//go:build unix && !race

package redisstore_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// python returns a command that runs Python code with the client in clients/.
func python(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	program := testserver.Require(t, "python3")
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = "../../clients", append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "PYTHONUNBUFFERED=1")
	return cmd
}

// redisSet starts three servers, and returns them with a Locker and their DSNs.
func redisSet(t *testing.T, options ...quorum.Option) (nodes []*testserver.RedisNode, locks *quorum.Locker, dsns []string) {
	t.Helper()
	for range 3 {
		node := testserver.Redis(t)
		nodes, dsns = append(nodes, node), append(dsns, "redis://"+node.Addr)
	}
	set, err := quorum.Open(t.Context(), dsns, redisstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	locks = acceptance.Locker(t, set, options...)
	acceptance.Initialize(t, locks)
	return nodes, locks, dsns
}

// The client's own tests cover the wire format, forks, threads and faulty connections.
func TestPythonClientPassesItsOwnTests(t *testing.T) {
	_, _, dsns := redisSet(t)
	cmd := python(t, "quorum_test.py")
	cmd.Env = append(cmd.Env, "QUORUM_TEST_PYTHON_STORES="+strings.Join(dsns, " "))
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "\nOK\n") {
		t.Errorf("some tests failed or were skipped (error %v)", err)
	}
	t.Logf("%s", out)
}

func TestPythonCodePassesLinters(t *testing.T) {
	for program, args := range map[string][]string{
		"ruff": {"check", "--no-cache", "quorum.py", "quorum_test.py"},
		"mypy": {"--strict", "--cache-dir", os.DevNull, "quorum.py"},
	} {
		t.Run(program, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), testserver.Require(t, program), args...)
			cmd.Dir = "../../clients"
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestPythonDocumentationExample(t *testing.T) {
	page, err := os.ReadFile("../../clients/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(page), "```py\n")
	code, _, found := strings.Cut(code, "```")
	_, _, dsns := redisSet(t)
	for i, host := range []string{"redis-a", "redis-b", "redis-c"} {
		code = strings.Replace(code, "redis://"+host+":6379", dsns[i], 1)
	}
	out, err := python(t, "-c", "import quorum\ndef work(token): print('working')\n"+code).CombinedOutput()
	if !found || err != nil || string(out) != "working\n" {
		t.Errorf("the example printed %q (error %v)", out, err)
	}
}

// worker repeatedly enters a critical section and records its fencing tokens.
const worker = `
import os, sys, quorum
folder, rounds, *stores = sys.argv[1:]
locks = quorum.Locks(stores, limit=10)
for _ in range(int(rounds)):
    lock = None
    while not lock:
        lock = locks.acquire("job", ttl=60, wait=60)
    os.close(os.open(folder + "/inside", os.O_CREAT | os.O_EXCL))
    with open(folder + "/tokens", "a") as f:
        f.write("%d python\n" % lock.token)
    os.remove(folder + "/inside")
    lock.release()
`

// Python and Go clients alternate on one lock, with increasing fencing tokens.
func TestPythonAndGoShareALock(t *testing.T) {
	_, locks, dsns := redisSet(t, quorum.TTL(time.Minute), quorum.CallLimit(10*time.Second))
	const clients, rounds = 2, 25
	dir, results := t.TempDir(), make(chan error)
	enter := func(ctx context.Context, lease *quorum.Lease) error {
		inside, err := os.OpenFile(filepath.Join(dir, "inside"), os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		defer os.Remove(inside.Name())
		defer inside.Close()
		tokens, err := os.OpenFile(filepath.Join(dir, "tokens"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		defer tokens.Close()
		_, err = fmt.Fprintln(tokens, lease.Token(), "go")
		return err
	}
	for range clients {
		go func() { // ends with its rounds
			var err error
			for range rounds {
				err = errors.Join(err, locks.Do(t.Context(), "job", enter))
			}
			results <- err
		}()
		cmd := python(t, append([]string{"-c", worker, dir, strconv.Itoa(rounds)}, dsns...)...)
		go func() { // ends with the program
			out, err := cmd.CombinedOutput()
			if err != nil {
				err = fmt.Errorf("%w\n%s", err, out)
			}
			results <- err
		}()
	}
	for range 2 * clients {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "tokens"))
	if err != nil {
		t.Fatal(err)
	}
	last, count := int64(0), map[string]int{}
	for line := range strings.Lines(string(text)) {
		token, who := int64(0), ""
		if _, err := fmt.Sscan(line, &token, &who); err != nil || token <= last {
			t.Errorf("invalid or out-of-order line %q after token %d (error %v)", line, last, err)
		}
		last = token
		count[who]++
	}
	if count["go"] != clients*rounds || count["python"] != clients*rounds {
		t.Errorf("acquisitions = %v, want %d per language", count, clients*rounds)
	}
}

// steps evaluates one expression per input line and prints the result.
const steps = `
import sys, quorum
max_ttl, *stores = sys.argv[1:]
locks = quorum.Locks(stores, max_ttl=float(max_ttl), limit=10)
for line in sys.stdin:
    try:
        print(eval(line))
    except Exception as e:
        print(type(e).__name__, e)
`

// pythonSteps starts a Python process, and returns a function that evaluates an expression in it.
func pythonSteps(t *testing.T, maxTTL time.Duration, dsns []string) func(expression string) string {
	t.Helper()
	cmd := python(t, append([]string{"-c", steps, fmt.Sprint(maxTTL.Seconds())}, dsns...)...)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	lines := bufio.NewReader(out)
	return func(expression string) string {
		t.Helper()
		if _, err := io.WriteString(in, expression+"\n"); err != nil {
			t.Fatal(err)
		}
		answer, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: %v", expression, err)
		}
		return strings.TrimSpace(answer)
	}
}

func TestPythonClient(t *testing.T) {
	nodes, locks, dsns := redisSet(t, quorum.TTL(time.Minute), quorum.CallLimit(10*time.Second))
	eval := pythonSteps(t, time.Minute, dsns)
	is := func(expression, want string) {
		t.Helper()
		if got := eval(expression); got != want {
			t.Errorf("%s = %s, want %s", expression, got, want)
		}
	}
	cached := func() string {
		return client(t, nodes[0].Addr).InfoMap(t.Context(), "memory").Item("Memory", "number_of_cached_scripts")
	}

	lease := acceptance.Acquire(t, locks, "k")
	scripts := cached()
	is(`locks.acquire("k")`, "None")
	if now := cached(); now != scripts {
		t.Errorf("the server cached %s scripts for Go clients and %s after Python connected; want them to share scripts", scripts, now)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}

	is(`(lock := locks.acquire("k", ttl=60, wait=60, label="a snake")).token > `+strconv.FormatInt(lease.Token(), 10), "True")
	if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) || !strings.Contains(err.Error(), "a snake") {
		t.Errorf("TryAcquire of a lock that Python holds = %v, want ErrHeld with its label", err)
	}
	other := pythonSteps(t, 2*time.Minute, dsns)
	if got := other(`locks.acquire("k")`); !strings.HasPrefix(got, "ValueError configuration mismatch") {
		t.Errorf("acquire with a different max_ttl = %s, want a ValueError", got)
	}

	nodes[0].Stop()
	is(`lock.renew() > 30`, "True")
	is(`locks.acquire("other", ttl=60, wait=60) is not None`, "True")
	is(`lock.release()`, "None")
	if _, err := locks.TryAcquire(t.Context(), "k"); err != nil {
		t.Errorf("TryAcquire after Python's release: %v", err)
	}
	nodes[1].Stop()
	is(`locks.acquire("k", ttl=60)`, "None")
}

// A token counts only once a quorum has recorded it, although the servers' counters differ.
func TestPythonClientConfirmsTokens(t *testing.T) {
	nodes, locks, dsns := redisSet(t, quorum.TTL(time.Minute), quorum.CallLimit(10*time.Second))
	eval, least := pythonSteps(t, time.Minute, dsns), acceptance.Acquire(t, locks, "k").Token()
	for i := range 6 {
		counter := fmt.Sprint("{quorum}:count:", i)
		for n, node := range nodes {
			if err := client(t, node.Addr).Set(t.Context(), counter, fmt.Sprintf("%d w", least+int64(n*100)), time.Minute).Err(); err != nil {
				t.Fatal(err)
			}
		}
		token, recorded := eval(fmt.Sprintf(`locks.acquire("%d", ttl=60, wait=60).token`, i)), 0
		for _, node := range nodes {
			if client(t, node.Addr).Get(t.Context(), counter).Val() == token+" w" {
				recorded++
			}
		}
		if recorded < 2 {
			t.Errorf("token %s is recorded by %d of 3 servers", token, recorded)
		}
	}
}

// Restarted servers resume voting even if only a Python client is running.
func TestPythonClientEndsQuarantines(t *testing.T) {
	const maxTTL = 2 * time.Second
	nodes, locks, dsns := redisSet(t, quorum.MaxTTL(maxTTL), quorum.TTL(maxTTL), quorum.CallLimit(maxTTL))
	if err := locks.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	eval, before := pythonSteps(t, maxTTL, dsns), int64(0)
	for _, emptied := range [][]*testserver.RedisNode{nil, nodes[:1], nodes, nodes} {
		for _, node := range emptied {
			node.RestartEmpty()
		}
		acceptance.Poll(t, time.Minute, "all servers to vote", func() bool {
			return eval(`all([locks.end_quarantine(s) for s in locks.stores.values()])`) == "True"
		})
		acceptance.Poll(t, time.Minute, "the lock", func() bool { return eval(`(lock := locks.acquire("k", ttl=2)) is not None`) == "True" })
		token, err := strconv.ParseInt(eval("lock.token"), 10, 64)
		if err != nil || token <= before {
			t.Errorf("token %d is not above %d (error %v)", token, before, err)
		}
		before = token
	}
}

// The counter is ahead of the clock, so only a scan can find it.
func TestPythonClientRecoversAboveTheHighestCounter(t *testing.T) {
	nodes, locks, dsns := redisSet(t, quorum.MaxTTL(time.Second), quorum.TTL(time.Second))
	if err := locks.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	eval, token := pythonSteps(t, time.Second, dsns), (time.Now().Unix()/300+100)<<26+5000
	eval(fmt.Sprintf(`locks.stores[%q].run("acquire", *quorum.command("acquire", "k", "a"*32, 1, 1000, %d))`, dsns[1], token))
	nodes[0].RestartEmpty()
	store := fmt.Sprintf("locks.stores[%q]", dsns[0])
	acceptance.Poll(t, time.Minute, "the store to recover", func() bool { return eval("locks.end_quarantine("+store+")") == "True" })
	if base := eval(store + ".record().base"); base != fmt.Sprint(token+1) {
		t.Errorf("base = %s, want %d", base, token+1)
	}
}

func TestPythonClientUsesNamedStoresAndSkipsAnEvictingServer(t *testing.T) {
	nodes, locks, dsns := redisSet(t, quorum.TTL(time.Minute), quorum.CallLimit(10*time.Second))
	for i := range dsns {
		dsns[i] += "/0?name=" + dsns[i]
	}
	for setting, value := range map[string]string{"maxmemory": "1gb", "maxmemory-policy": "volatile-lru"} {
		if err := client(t, nodes[0].Addr).ConfigSet(t.Context(), setting, value).Err(); err != nil {
			t.Fatal(err)
		}
	}
	eval := pythonSteps(t, time.Minute, dsns)
	if got := eval(`(lock := locks.acquire("k", ttl=60, wait=60)).renew() > 0 and lock.renew() > 0 and len(lock.votes)`); got != "2" {
		t.Errorf("the lock has %s votes, want 2", got)
	}
	if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
		t.Errorf("TryAcquire of a lock that Python holds = %v, want ErrHeld", err)
	}
}
