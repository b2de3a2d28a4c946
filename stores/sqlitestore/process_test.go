//go:build linux || darwin

package sqlitestore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
)

// roleEnv makes the test binary run as a helper process. Its value is a role and a file.
const roleEnv = "SQLITESTORE_TEST_ROLE"

func TestMain(m *testing.M) {
	role, path, ok := strings.Cut(os.Getenv(roleEnv), " ")
	if !ok {
		os.Exit(m.Run())
	}
	ctx := context.Background()
	s, err := Open(ctx, "host", path)
	if err == nil {
		switch role {
		case "hammer":
			err = hammer(ctx, s)
		case "cycle":
			err = cycle(ctx, s)
		case "hold":
			err = hold(ctx, s)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func start(t testing.TB, role, path string) (*exec.Cmd, io.Reader) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), roleEnv+"="+role+" "+path)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return cmd, out
}

// hammer acquires locks forever, and releases most of them.
func hammer(ctx context.Context, s *Store) error {
	serves, err := s.Serves(ctx, newRequest(""))
	if err != nil || len(serves) != 1 {
		return fmt.Errorf("Serves = %v, want one fingerprint: %w", serves, err)
	}
	for i := 0; ; i++ {
		r := newRequest("key " + strconv.Itoa(i%3))
		r.Set = serves[0]
		r.TTL = minTTL
		r.Label = strings.Repeat("x", i%200)
		g, err := s.Acquire(ctx, r)
		if errors.Is(err, quorum.ErrHeld) {
			continue
		}
		if err != nil {
			return err
		}
		fmt.Println(i%3, g.Token)
		if i%4 != 0 {
			if err := s.Release(ctx, r); err != nil && !errors.Is(err, quorum.ErrNotHeld) {
				return err
			}
		}
	}
}

// heldFor is the TTL of renewed locks: long enough for a loaded machine, and short enough to wait
// for expiry.
const heldFor = 3 * time.Second

// hold holds a lock, which a Locker renews, until the process is killed.
func hold(ctx context.Context, s *Store) error {
	l, err := quorum.New(s, quorum.TTL(heldFor))
	if err != nil {
		return err
	}
	if _, err := l.Acquire(ctx, "job"); err != nil {
		return err
	}
	fmt.Println("held")
	select {}
}

// Processes are killed at arbitrary points, including during transactions. The file stays intact,
// their locks expire, and no token repeats.
func TestLeaseOfKilledProcessExpires(t *testing.T) {
	for _, journal := range journals {
		t.Run(journal, func(t *testing.T) {
			t.Parallel()
			path := newPath(t)
			db := database(t, path, journal)
			s := storeOn(t, db)
			acceptance.DeclareNew(t, s, newRequest(""))
			last := map[string]int64{}
			for round := range 6 {
				cmd, out := start(t, "hammer", path)
				acceptance.KillAfter(t, cmd, out, 20+7*round, last)
				for key := range last {
					var g quorum.Grant
					r := newRequest("key " + key)
					acceptance.Await(t, "the dead process's lease to expire", func() (ok bool) {
						var err error
						g, err = s.Acquire(t.Context(), r)
						return err == nil
					})
					if g.Token <= last[key] {
						t.Fatalf("round %d: key %s after the kill: token %d, want one above %d", round, key, g.Token, last[key])
					}
					last[key] = g.Token
					acceptance.MustRelease(t, s, r)
				}
			}
			if n := rows(t, s); n != 3 {
				t.Errorf("%d rows for 3 keys", n)
			}
			if verdict := one[string](t, db, "PRAGMA integrity_check"); verdict != "ok" {
				t.Errorf("integrity check = %s, want ok", verdict)
			}
		})
	}
}

// The lock of a process that received SIGKILL is free after its TTL, and the next holder learns
// that it expired.
func TestKilledHoldersLockExpires(t *testing.T) {
	path := newPath(t)
	s := open(t, testMachine(t, clock.System()), path)
	l, err := quorum.New(s, quorum.TTL(heldFor))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close(context.WithoutCancel(t.Context())) }()
	acceptance.Initialize(t, l)
	cmd, out := start(t, "hold", path)
	if text, err := bufio.NewReader(out).ReadString('\n'); text != "held\n" {
		t.Fatalf("the holder printed %q (error %v)", text, err)
	}
	if _, err := l.TryAcquire(t.Context(), "job"); !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("TryAcquire while another process holds the lock = %v, want ErrHeld", err)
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
		if h.Left > heldFor {
			t.Errorf("the vote of a dead process lasts for %v, which exceeds its TTL", h.Left)
		}
	}
	lease := acceptance.Acquire(t, l, "job")
	if p := lease.Previous(); p != quorum.PreviousExpired {
		t.Errorf("previous holder = %v, want expired", p)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	lease = acceptance.Acquire(t, l, "job")
	if p := lease.Previous(); p != quorum.PreviousReleased {
		t.Errorf("previous holder = %v, want released", p)
	}
}

// Ten processes contend for one lock while others write to the same file and are killed.
func TestTenProcessesNeverOverlap(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 10, Rounds: soak.Pick(15, 200),
		Options: []quorum.Option{quorum.TTL(10 * time.Second), quorum.MaxTTL(time.Minute)},
		Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
			return quorum.Open(ctx, dsns, Opener())
		},
	}
	if acceptance.Worker() {
		soak.Run(t)
		return
	}
	path := newPath(t)
	soak.DSNs = []string{"sqlite:" + path + "?name=host"}
	soak.InjectFaults = func(entered func() int) {
		for round := range 8 {
			at := soak.Processes * soak.Rounds * (round + 1) / 10
			acceptance.Poll(t, 5*time.Minute, "the workers to make progress", func() bool { return entered() >= at || t.Failed() })
			cmd, out := start(t, "hammer", path)
			lines, n := bufio.NewScanner(out), 0
			for n < 30 && lines.Scan() {
				n++
			}
			if n < 30 {
				t.Errorf("a process exited after %d acquisitions, before it could be killed", n)
			}
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
	soak.Run(t)
}

func BenchmarkAcquireRelease(b *testing.B) {
	for _, journal := range journals {
		b.Run(journal, func(b *testing.B) {
			path := newPath(b)
			run(b, database(b, path, journal), "CREATE TABLE of_another (x)")
			s := open(b, testMachine(b, clock.System()), path)
			acceptance.DeclareNew(b, s, newRequest(""))
			for b.Loop() {
				pair(b, s, "report")
			}
		})
	}
}

func BenchmarkFourProcesses(b *testing.B) {
	s := fresh(b, clock.System())
	b.Setenv("SQLITESTORE_TEST_CYCLES", strconv.Itoa(b.N/4+1))
	b.ResetTimer()
	var wait []func() error
	for range 4 {
		cmd, _ := start(b, "cycle", s.file.path)
		wait = append(wait, cmd.Wait)
	}
	for _, w := range wait {
		if err := w(); err != nil {
			b.Error(err)
		}
	}
}

// cycle acquires and releases a private lock as many times as the environment specifies.
func cycle(ctx context.Context, s *Store) error {
	n, err := strconv.Atoi(os.Getenv("SQLITESTORE_TEST_CYCLES"))
	for range n {
		r := newRequest(fmt.Sprint("report ", os.Getpid()))
		if err == nil {
			_, err = s.Acquire(ctx, r)
		}
		if err == nil {
			err = s.Release(ctx, r)
		}
	}
	return err
}
