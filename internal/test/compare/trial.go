package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// trialLimit is in real time. It only detects a hang, so it leaves ample room for a busy machine.
	trialLimit = 2 * time.Minute
	// dumpLimit is the time that a hung trial gets to print its goroutines.
	dumpLimit = 5 * time.Second
	// maxOutput keeps the goroutines of a crash from flooding the report.
	maxOutput = 4000
)

// startReplay lets a seed determine the schedule of the caller's bubble. testdata/replay.go sets it.
var startReplay = func(uint64) {}

// program is the path of a build of this package.
type program string

// measure runs a trial in a separate process, so that a crash or a hang affects only its row.
func (p program) measure(w workload, trial int) (outcomes, error) {
	ctx, cancel := context.WithTimeout(context.Background(), trialLimit)
	defer cancel()
	return readOutcomes(ctx, string(p), "-rows", fmt.Sprint(w.seed), "-trial", fmt.Sprint(trial))
}

func readOutcomes(ctx context.Context, path string, args ...string) (outcomes, error) {
	child := exec.CommandContext(ctx, path, args...)
	child.Env = append(os.Environ(), "GOGC=400")
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGQUIT) }
	child.WaitDelay = dumpLimit
	var stdout, stderr bytes.Buffer
	child.Stdout, child.Stderr = &stdout, &stderr
	if err := child.Run(); err != nil {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("hung: no result within %v of real time\n%.*s", trialLimit, maxOutput, &stderr)
		}
		return nil, fmt.Errorf("crashed: %w\n%.*s", err, maxOutput, &stderr)
	}
	var result outcomes
	if err := json.NewDecoder(&stdout).Decode(&result); err != nil {
		return nil, fmt.Errorf("printed no outcomes: %w", err)
	}
	return result, nil
}

// printTrial runs a trial and exits. It runs as a test, because synctest needs a testing.T.
func printTrial(w workload, trial int) {
	runtime.GOMAXPROCS(1) // for exact replay
	slog.SetDefault(slog.New(slog.DiscardHandler))
	test := func(t *testing.T) {
		var result outcomes
		synctest.Test(t, func(*testing.T) {
			startReplay(uint64(w.seed)<<32 + uint64(trial))
			result = simulate(w, trial)
		})
		fmt.Printf("%s\n", must(json.Marshal(result)))
	}
	testing.Main(nil, []testing.InternalTest{{Name: "Trial", F: test}}, nil, nil)
}
