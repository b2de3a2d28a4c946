//go:build unix

package acceptance

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// TakeOver tests how a lock passes between processes, both after SIGKILL and through a marshaled
// lease.
type TakeOver struct {
	Options []quorum.Option // the TTL applies only to the lease that must expire
	DSNs    []string
	// Open opens the set in each process.
	Open func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error)
}

const takeOverKind = "QUORUM_TAKEOVER"

// Each case has its own key. A store reports a crash until it has seen a release, so a store outside the
// next quorum could report the crash of the first case in the second.
const (
	crashKey  = "crashed-job"
	resumeKey = "resumed-job"
)

// Run tests both cases. The calling test may only start servers; see [Soak.Run].
func (o TakeOver) Run(t *testing.T) {
	if Worker() {
		o.work(t)
		return
	}
	l := o.locker(t, longTimeouts...)
	Initialize(t, l)
	o.testKilledHolder(t, l)
	o.testResume(t, l)
}

// locker returns a Locker with Options and then overrides applied.
func (o TakeOver) locker(t *testing.T, overrides ...quorum.Option) *quorum.Locker {
	t.Helper()
	dsns := o.DSNs
	if Worker() {
		dsns = strings.Fields(os.Getenv(soakDSNs))
	}
	set, err := o.Open(t.Context(), dsns)
	if err != nil {
		t.Fatal(err)
	}
	l, err := quorum.New(set, slices.Concat(o.Options, overrides)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// testKilledHolder tests that the next holder learns that the previous one crashed.
func (o TakeOver) testKilledHolder(t *testing.T, l *quorum.Locker) {
	other, _ := o.startHolder(t, "killed")
	if _, err := l.TryAcquire(t.Context(), crashKey); !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("TryAcquire while the other process holds the lock = %v, want ErrHeld", err)
	}
	_ = other.Process.Kill()
	_ = other.Wait()
	lease := Acquire(t, l, crashKey)
	if lease.Previous() != quorum.PreviousExpired {
		t.Errorf("after SIGKILL, Previous() = %v, want expired", lease.Previous())
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// testResume tests that a process can resume another's lease.
func (o TakeOver) testResume(t *testing.T, l *quorum.Locker) {
	earlier := Acquire(t, l, resumeKey)
	last := earlier.Token()
	if err := earlier.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	other, text := o.startHolder(t, "marshal")
	if err := other.Wait(); err != nil { // it closed its Locker, and released nothing
		t.Fatal(err)
	}
	lease, err := l.Resume(t.Context(), []byte(text))
	if err != nil {
		t.Fatalf("Resume: %v", err)
	}
	if lease.Token() <= last || lease.Err() != nil {
		t.Errorf("resumed lease: token %d after %d, %v", lease.Token(), last, lease.Err())
	}
	if _, err := l.TryAcquire(t.Context(), resumeKey); !errors.Is(err, quorum.ErrHeld) {
		t.Errorf("TryAcquire while the resumed lease is held = %v, want ErrHeld", err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Errorf("release the resumed lease: %v", err)
	}
	next := Acquire(t, l, resumeKey)
	if next.Previous() != quorum.PreviousReleased || next.Token() <= lease.Token() {
		t.Errorf("after a release, Previous() = %v, want released; token %d after %d",
			next.Previous(), next.Token(), lease.Token())
	}
	if err := next.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// startHolder starts the other process, and returns the lease that it prints once it holds the lock.
func (o TakeOver) startHolder(t *testing.T, kind string) (*exec.Cmd, string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), soakDSNs+"="+strings.Join(o.DSNs, " "), takeOverKind+"="+kind)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var printed []string
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "held "); ok {
			return cmd, text
		}
		printed = append(printed, lines.Text())
	}
	t.Fatalf("the other process did not acquire the lock: %v\n%s", cmd.Wait(), strings.Join(printed, "\n"))
	return nil, ""
}

// work runs in the other process.
func (o TakeOver) work(t *testing.T) {
	if os.Getenv(takeOverKind) == "marshal" {
		text, err := Acquire(t, o.locker(t, longTimeouts...), resumeKey).Marshal()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = os.Stdout.WriteString("held " + string(text) + "\n")
		return
	}
	Acquire(t, o.locker(t, quorum.MaxTTL(time.Minute)), crashKey) // the MaxTTL of steady
	_, _ = os.Stdout.WriteString("held \n")
	select { // it is killed
	case <-t.Context().Done():
	case <-time.After(time.Minute):
	}
}
