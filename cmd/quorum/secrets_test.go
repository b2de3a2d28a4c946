//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/calllimit"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// secret is encoded differently in a URL, a query and a quoted string, but its prefix and suffix
// are not.
const secret = `Zx7kQ/ %"é&Vb9mT`

// secretFixture is a set of password-protected servers and all output collected while using them.
type secretFixture struct {
	t       *testing.T
	clients []*redis.Client
	dsns    []string
	output  buffer
	owners  map[string]bool // the IDs of owners that held a lock
}

func newSecretFixture(t *testing.T) *secretFixture {
	t.Helper()
	s := &secretFixture{t: t, owners: map[string]bool{}}
	for i := range 3 {
		node := testserver.Redis(t, testserver.RedisConfig("requirepass '"+secret+"'"))
		s.dsns = append(s.dsns, fmt.Sprintf("redis://%s@%s?name=%c", url.UserPassword("", secret), node.Addr, 'a'+i))
		s.clients = append(s.clients, redisClient(t, node, secret))
	}
	return s
}

var ownerID = regexp.MustCompile(`[0-9a-f]{32}`)

// recordOwners records the current lock owners. There must be at least one.
func (s *secretFixture) recordOwners() {
	s.t.Helper()
	found := 0
	for _, c := range s.clients {
		for _, key := range c.Keys(s.t.Context(), "{quorum}:vote:*").Val() {
			for _, id := range ownerID.FindAllString(c.Get(s.t.Context(), key).Val(), -1) {
				s.owners[id] = true
				found++
			}
		}
	}
	if found == 0 {
		s.t.Fatal("no server has a vote, so there are no owner IDs to check")
	}
}

// run runs quorum and collects its output.
func (s *secretFixture) run(set string, args ...string) {
	s.t.Helper()
	r := run(s.t, set, args...)
	fmt.Fprintf(&s.output, "%s%s", r.stdout, r.stderr)
}

// check fails the test if the output contains a secret.
func (s *secretFixture) check() {
	s.t.Helper()
	for line := range strings.Lines(s.output.String()) {
		shown := strings.Contains(line, "Zx7kQ") || strings.Contains(line, "Vb9mT")
		for id := range s.owners {
			shown = shown || strings.Contains(line, id)
		}
		if shown {
			s.t.Errorf("the output contains a secret: %s", line)
		}
	}
}

// This test covers success, contention, force and usage errors.
func TestCLIOutputContainsNoSecrets(t *testing.T) {
	t.Parallel()
	s := newSecretFixture(t)
	set, log := strings.Join(s.dsns, " "), filepath.Join(t.TempDir(), "log")
	s.run(set, "init", "--yes")
	holder := hold(t, set, "key", "--log", log)
	s.recordOwners()
	s.arguments(holder.Process.Pid)
	for _, args := range [][]string{
		{"run", "--try", "--log", log, "key", "--", "true"}, {"status"}, {"status", "key"}, {"list"}, {"doctor"},
		{"force", "--yes", "key"}, {"run", "--log", log, "key", "--", "true"}, {"check", log}, {"config"},
	} {
		s.run(set, args...)
	}
	holder.wait()
	fmt.Fprint(&s.output, holder.stderr)

	escaped, closed := url.UserPassword("user", secret).String(), testserver.RefusingAddr(t)
	wrong := strings.ReplaceAll(set, "Vb9mT", "-wrong-Vb9mT")
	file := filepath.Join(t.TempDir(), "stores")
	if err := os.WriteFile(file, []byte(wrong), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{
		wrong, strings.ReplaceAll(set, "redis:", "rediss:"), s.dsns[0], // a wrong password, no TLS, a configuration mismatch
		"redis://" + escaped + "@" + closed, "redis+cluster://" + escaped + "@" + closed, "etcd://" + escaped + "@" + closed,
		"consul://:" + url.PathEscape(secret) + "@" + closed, "postgres://" + escaped + "@" + closed + "/db",
		"postgres://user@" + closed + "/db?password=" + url.QueryEscape(secret), "postgres://" + escaped + "@" + closed + "/db?sslmode=no",
		"mysql://" + escaped + "@" + closed + "/db", "mysql://" + escaped + "@tcp(" + closed + ")/db", "mongodb://" + escaped + "@" + closed + "/db",
		"mongodb://" + closed + "/db?authMechanismProperties=" + url.QueryEscape(secret),
		"redis://" + escaped + "@" + closed + "?no=1", "redis://:" + secret + "@" + closed, "redis:" + escaped + "@" + closed, escaped + "@" + closed,
	} {
		s.run(bad, "run", "--try", "--call-limit=1s", "--log", log, "key", "--", "true")
	}
	s.run(wrong, "doctor")
	s.run("", "status", "--store", set)
	s.run("", "run", "--try", "--stores-file", file, "key", "--", "true")
	fmt.Fprint(&s.output, awaitLog(t, log, "lock lost"))
	s.check()
}

// arguments collects the arguments of a process and its descendants.
func (s *secretFixture) arguments(pid int) {
	s.t.Helper()
	var text []byte
	eventually(s.t, time.Minute, fmt.Sprint("the arguments of process ", pid), func() bool { // they are empty during exec
		text, _ = os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return len(text) > 0
	})
	fmt.Fprintf(&s.output, "%q\n", text)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, thread := range threads {
		children, _ := os.ReadFile(thread)
		for child := range strings.FieldsSeq(string(children)) {
			var pid int
			_, _ = fmt.Sscan(child, &pid)
			s.arguments(pid)
		}
	}
}

// This test formats the library's values with every fmt verb.
func TestLibraryOutputContainsNoSecrets(t *testing.T) {
	t.Parallel()
	s := newSecretFixture(t)
	show := func(all ...any) {
		for _, x := range all {
			text, _ := json.Marshal(x)
			fmt.Fprintf(&s.output, "%v\n%+v\n%#v\n%s\n", x, x, x, text)
		}
	}
	open := func(dsns []string, options ...quorum.Option) (*quorum.CombinedStore, *quorum.Locker) {
		set, err := quorum.Open(calllimit.With(t.Context(), testCallLimit), dsns, redisstore.Opener())
		if err != nil {
			t.Fatal(err)
		}
		l, err := quorum.New(set, append(options, quorum.CallLimit(testCallLimit),
			quorum.Log(slog.New(slog.NewJSONHandler(&s.output, &slog.HandlerOptions{Level: slog.LevelDebug}))),
			quorum.Observe(func(e quorum.Event) { show(e) }))...)
		if err != nil {
			t.Fatal(err)
		}
		return set, l
	}
	set, l := open(s.dsns)
	if err := l.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, other := open(s.dsns)
	lease, err := l.Acquire(t.Context(), "key", quorum.AskOrder(quorum.AllAtOnce))
	if err != nil {
		t.Fatal(err)
	}
	s.recordOwners()
	_, held := other.TryAcquire(t.Context(), "key")
	status, err := other.Inspect(t.Context(), "key")
	show(held, status, err)
	forced, err := other.Force(t.Context(), "key")
	if err != nil {
		t.Fatal(err)
	}
	s.recordOwners()
	<-lease.Context().Done()
	show(lease.Err(), lease.Extend(t.Context(), time.Minute))
	brief, err := l.Acquire(t.Context(), "brief", quorum.TTL(time.Second), quorum.CallLimit(0), quorum.NoRenew())
	if err != nil {
		t.Fatal(err)
	}
	<-brief.Context().Done()
	show(brief.Err(), brief.Release(t.Context()))

	wrong := make([]string, len(s.dsns))
	for i, dsn := range s.dsns {
		wrong[i] = strings.Replace(dsn, "Vb9mT", "-wrong-Vb9mT", 1)
	}
	_, denied := open(wrong)
	_, err = denied.TryAcquire(t.Context(), "key")
	show(err, denied.Check(t.Context()))
	for _, l := range []*quorum.Locker{l, other, denied} {
		show(l.Close(t.Context()))
	}
	show(set, l, lease, forced, lease.Votes())
	for _, member := range set.Members() {
		show(member)
	}
	s.check()
}

func TestPasswordsAreRejectedInArgumentsAndMaskedInErrors(t *testing.T) {
	const secret = "s3cr3tword"
	r := run(t, stores(t), "run", "--try", "--store", "redis://:"+secret+"@"+testserver.RefusingAddr(t), "key", "--", "true").expect(64)
	if text := r.stderr.String(); strings.Contains(text, secret) || !strings.Contains(text, "QUORUM_STORES") || !strings.Contains(text, "--stores-file") {
		t.Errorf("the error should hide the password and suggest QUORUM_STORES and --stores-file:\n%s", text)
	}
	r = run(t, "redis://:"+secret+"@"+testserver.RefusingAddr(t), "run", "--try", "key", "--", "true").expect(69)
	if strings.Contains(r.stderr.String(), secret) {
		t.Errorf("the error contains the password:\n%s", r.stderr)
	}
	file := filepath.Join(t.TempDir(), "stores")
	text := "# the stores\n\nredis://:" + secret + "@" + testserver.RefusingAddr(t) + "\n"
	for mode, warned := range map[os.FileMode]bool{0o604: true, 0o600: false} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, mode); err != nil {
			t.Fatal(err)
		}
		r = run(t, "", "run", "--try", "--stores-file", file, "key", "--", "true").expect(69)
		if got := strings.Contains(r.stderr.String(), "chmod 600"); got != warned || strings.Contains(r.stderr.String(), secret) {
			t.Errorf("mode %o: warned %v, want %v, and no password:\n%s", mode, got, warned, r.stderr)
		}
	}
}
