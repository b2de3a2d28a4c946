package repocheck

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

var (
	crontabLine = regexp.MustCompile(`(?m)^(?:[0-9*/]+ ){5}(.*)$`)
	namedStores = regexp.MustCompile(`QUORUM_STORES="([^"]+)"`)
)

// A reader initializes Redis servers as documented and adds the line from docs/guide/jobs.md to the
// crontabs of three machines. The job must run once, without output that cron would mail. Only the
// paths and the schedule are changed.
func TestDocumentedCronJobRunsOnce(t *testing.T) {
	testserver.Integration(t)
	var line, prepare string
	for _, b := range pages(t) {
		if found := crontabLine.FindStringSubmatch(b.code); found != nil && b.file == "docs/guide/jobs.md" {
			line = found[1]
		}
		if b.file == "README.md" && b.language == "sh" && namedStores.MatchString(b.code) {
			prepare = withServers(t, b.code)
		}
	}
	if line == "" || prepare == "" {
		t.Fatal("docs/guide/jobs.md has no crontab line, or README.md has no block that sets QUORUM_STORES")
	}
	dir := t.TempDir()
	report, runs := filepath.Join(dir, "report"), filepath.Join(dir, "runs")
	t.Cleanup(func() { _ = os.Remove(machineFile()) })
	dsns := strings.ReplaceAll(namedStores.FindStringSubmatch(prepare)[1], " ", "\n")
	for path, text := range map[string]string{machineFile(): dsns + "\n", report: "#!/bin/sh\necho ran >>" + runs + "\n"} {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	bin := buildCommand(t)
	runShell(t, bin, prepare)
	soon := time.Now().UTC().Add(time.Minute).Format("CRON_TZ=UTC 4 15 * * *") // a start within a minute of it is on time
	line = strings.NewReplacer("*/5 * * * *", soon, "/usr/local/bin/quorum", filepath.Join(bin, "quorum"), "/usr/local/bin/sync-orders", report).Replace(line)
	for range 3 {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
		cmd.Env = []string{"HOME=/", "LOGNAME=root", "PATH=/usr/bin:/bin", "SHELL=/bin/sh"} // cron's entire environment
		if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s: %v, and cron would mail %q", line, err, out)
		}
	}
	if text, err := os.ReadFile(runs); string(text) != "ran\n" {
		t.Errorf("job output on three machines = %q, %v; want one run", text, err)
	}
}

// procedurePages are the pages whose shell blocks build on each other, in that order.
var procedurePages = []string{"docs/operations/deployment.md", "docs/operations/membership.md"}

// ssh is a fake ssh client that forwards the remote command to the test.
const ssh = `#!/usr/bin/env bash
exec 3<>"/dev/tcp/%s" && echo "$*" >&3 && read -r answer <&3 && [ "$answer" = ok ]
`

// The procedures for operators run in sequence on the same real servers. A lock must be
// available after each of them.
func TestDocumentedOperationsSucceed(t *testing.T) {
	testserver.Integration(t)
	nodes := map[string]*testserver.RedisNode{}
	var script strings.Builder
	for _, page := range procedurePages {
		for _, b := range pages(t) {
			if b.file == page && b.language == "sh" {
				fmt.Fprintf(&script, "echo '%v'\n%s\nquorum run --wait 1m check -- true\n", b, b.code)
			}
		}
	}
	text := script.String()
	for _, host := range []string{"redis-a", "redis-b", "redis-c", "redis-d", "redis-e"} {
		nodes[host] = testserver.Redis(t)
		text = strings.ReplaceAll(text, host+":6379", nodes[host].Addr)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	commands := map[string]int{}
	go func() { // ends when the listener is closed
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			line, _ := bufio.NewReader(conn).ReadString('\n')
			host, command, _ := strings.Cut(strings.TrimSpace(line), " ")
			response := "ok"
			switch node := nodes[host]; {
			case node == nil:
				response = "no such server"
			case strings.Contains(command, "restart"):
				node.Restart()
			default: // a replaced machine or a restored backup
				node.RestartEmpty()
			}
			commands[command]++
			_, _ = fmt.Fprintln(conn, response)
			_ = conn.Close()
		}
	}()
	bin := buildCommand(t)
	address := strings.Replace(listener.Addr().String(), ":", "/", 1)
	if err := os.WriteFile(filepath.Join(bin, "ssh"), fmt.Appendf(nil, ssh, address), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("QUORUM_MAX_TTL", "4s")
	t.Setenv("QUORUM_TTL", "4s")
	runShell(t, bin, "cd "+t.TempDir()+"\n"+text)
	if len(commands) != 3 {
		t.Errorf("the page ran these commands on the servers: %v; want three distinct ones", commands)
	}
}
