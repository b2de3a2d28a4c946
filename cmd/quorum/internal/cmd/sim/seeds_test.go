package sim

import (
	"bytes"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/sim"
)

// interruptingSource sends this process a signal in its third run.
type interruptingSource struct{ randomSource }

func (w *interruptingSource) run(seed uint64, cfg sim.Config) *sim.Report {
	if seed == 3 {
		if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
			panic(err)
		}
	}
	return w.randomSource.run(seed, cfg)
}

// An interrupted run reports the interruption and fails.
func TestInterruptedRunIsReported(t *testing.T) {
	w := &interruptingSource{randomSource{strategy: "majority", drift: "1%", ttl: 1e9}}
	if err := w.check(func(string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	c := &command{seeds: 1e9, firstSeed: 1, jobs: 1}
	var out bytes.Buffer
	err := c.runSeeds(w, &out, &out)
	if exit.Code(err) != 130 || !strings.Contains(err.Error(), "stopped after ") || !strings.Contains(err.Error(), " of 1000000000 seeds") {
		t.Errorf("exit code %d, %v\n%s", exit.Code(err), err, &out)
	}
}

// A seed with many clients takes minutes, and a signal must not wait for it.
func TestSignalInterruptsARunningSeed(t *testing.T) {
	t.Parallel()
	begun, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	r := &seedRunner{progress: &progress{}, run: func(uint64) *sim.Report {
		close(begun)
		<-end
		return &sim.Report{}
	}}
	stop := make(chan os.Signal)
	go func() { // ends once the signal is delivered
		<-begun
		stop <- syscall.SIGTERM
	}()
	if total := r.all(1, 1, 1, stop); total.Runs != 0 || r.stopped != syscall.SIGTERM {
		t.Errorf("%d runs, stopped by %v", total.Runs, r.stopped)
	}
}
