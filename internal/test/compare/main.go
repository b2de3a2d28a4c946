// Command compare lists the ordinary workloads on which the working tree has collapsed in comparison
// with an earlier commit, the base. Run it with make compare.
//
// scripts/compare builds this package against both versions of the library, so it may use only the
// public API that both have. The program of the working tree starts both programs and judges their results.
//
// A row is the workload of one seed (workload.go, draw.go). A trial is one run of a row in virtual time,
// in a separate process (trial.go, run.go); its number selects the arrivals and the schedule. A trial
// yields outcomes (outcomes.go), which are compared with those of the base (thresholds.go, intended.go) and
// with an absolute limit (recovery.go). judge.go repeats a suspect row before it is reported.
//
// The rows cover every primitive with steady arrivals, bursts, cancellations, short TTLs and one fault. Calls
// keep arriving whether or not earlier ones have returned. The stores are in memory, so connections, CPU time
// and the code of real stores are not compared.
//
// # Usage
//
//	make compare BASE=HEAD                 # compare with another commit than the last release
//	make compare PRIMITIVE=slots,tryslots  # run only the rows of these primitives
//	make compare ROWS=7,400-600            # run these seeds, which need not be among the default ones
//	scripts/compare -v -failures 0         # print all outcomes, and do not stop after three failed rows
//
// # Failures
//
// A failed row is printed with its workload and a command that replays it exactly. A row fails in these cases:
//
//   - Holders overlap, or a run crashes, leaks a goroutine or takes two minutes of real time, on either version.
//   - An outcome has collapsed: less than half of the completed work, or more than twice the requests, waiting
//     or errors. A smaller change passes.
//   - The load is at most half of the primitive's capacity, yet the primitive is not back to normal within two
//     TTLs of the fault. This fails the row even if the base is no better.
//
// To confirm a worse outcome or a slow recovery, the row runs in up to 20 trials. It fails only if at least 18,
// including the first, show the problem. That makes false alarms rare, but a regression that appears in only
// some trials can pass.
//
// If so large a change is intended, describe it in the changelog, and add an entry to intended.go.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
)

var (
	rowList       = flag.String("rows", fmt.Sprint("1-", defaultRows), "the `seeds` of the rows, such as 7,20-30")
	primitiveList = flag.String("primitive", "", "run only the rows of these `primitives`, such as slots,tryslots")
	verbose       = flag.Bool("v", false, "print the outcomes of each row's first trial")
	maxFailures   = flag.Int("failures", 3, "stop after this many failed rows, because confirming a failure is slow; 0 never stops")
	jobs          = flag.Int("jobs", runtime.GOMAXPROCS(0), "the number of rows that run concurrently")

	baseProgram = flag.String("base-program", "", "this program as built against the base; scripts/compare sets it")
	baseCommit  = flag.String("base-commit", "", "the commit of the base; scripts/compare sets it")
	lastRelease = flag.String("release", "", "the commit of the last release; scripts/compare sets it")
	onlyTrial   = flag.Int("trial", 0, "run only this trial of one row on the working tree, and print its outcomes as JSON")
)

func main() {
	flag.Parse()
	if err := execute(); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func execute() error {
	rows, err := selectRows(*rowList, *primitiveList)
	switch {
	case err != nil:
		return err
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; -help lists the flags", flag.Arg(0))
	case *jobs < 1:
		return errors.New("the number of jobs must be at least 1")
	case *onlyTrial > 0:
		printTrial(rows[0], *onlyTrial)
		return nil
	case *baseProgram == "":
		return errors.New("no program of the base was given; run make compare")
	}
	if err := checkRelease(intendedChanges, *lastRelease); err != nil {
		return err
	}
	j := judge{base: program(*baseProgram).measure, tree: program(must(os.Executable())).measure, intended: intendedChanges}
	r := report{out: os.Stdout, base: *baseCommit, verbose: *verbose, maxFailures: *maxFailures}
	return r.compare(j, rows, *jobs)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
