package simulation

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The overlay that package replay writes sets these. They are nil under a plain go test.
var (
	startReplay func(seed uint64, disorder int)
	beforeLock  *func()
)

// canReplay reports whether a seed and a schedule determine the whole run.
func canReplay() bool { return startReplay != nil && runtime.GOMAXPROCS(0) == 1 }

// schedule is the way in which a run orders its goroutines.
type schedule struct {
	disorder int // the percentage of switches that go to a random goroutine
	preempt  int // if positive, one in this many of the library's calls of Mutex.Lock lets other goroutines run first
}

var schedules = []schedule{{0, 0}, {20, 0}, {100, 0}, {100, 8}}

// control makes the caller's bubble follow a schedule of a seed until the returned function is called.
func control(seed, number uint64) (stop func()) {
	if !canReplay() {
		return func() {}
	}
	r := newRandom(newRandom(seed).next() + number)
	plan := pick(r, schedules...)
	startReplay(r.next(), plan.disorder)
	if plan.preempt > 0 {
		*beforeLock = func() {
			if libraryLocks() && r.oneIn(plan.preempt) {
				resume := make(chan struct{})
				go close(resume) // exits immediately
				<-resume
			}
		}
	}
	return func() { *beforeLock = nil }
}

var libraryCallers = map[uintptr]bool{}

// libraryLocks reports whether the library has made the current call of Mutex.Lock. Other calls
// depend on tracing, on the garbage collector and on earlier runs.
func libraryLocks() bool {
	var caller [1]uintptr
	runtime.Callers(5, caller[:]) // skips Callers, this function, the hook, its wrapper and Lock
	is, known := libraryCallers[caller[0]]
	if !known {
		frame, _ := runtime.CallersFrames([]uintptr{caller[0]}).Next()
		is = strings.HasPrefix(frame.Function, "github.com/quorumlock/quorum") && !strings.Contains(frame.Function, "/internal/test/")
		libraryCallers[caller[0]] = is
	}
	return is
}

// noteResponse adds a store's response to the run's digest.
func (s *simulation) noteResponse(l *link, sent time.Duration, err error) {
	if !canReplay() {
		return
	}
	word := uint64(s.now())*31 + uint64(sent)<<8 + l.random.state.Load()
	if err != nil {
		word++
	}
	s.digest = newRandom(s.digest ^ word).next()
}

// digestLine identifies a run and its course.
func (s *simulation) digestLine() string {
	return fmt.Sprintf("seed %d, schedule %d, digest %x", s.seed, s.schedule, s.digest)
}

func needReplay(t *testing.T) {
	t.Helper()
	if !canReplay() {
		t.Skip("it needs exact replay; run make sim-replay")
	}
}

// A run depends neither on its process, nor on tracing, nor on the runs before it.
func TestRunsRepeatExactly(t *testing.T) {
	needReplay(t)
	const seeds = 100
	for keyValue, count := range map[bool]uint64{false: seeds, true: seeds / keyValueShare} {
		o := runOptions{keyValue: keyValue, tracing: true}
		other := exec.CommandContext(t.Context(), must(os.Executable()), "-test.run", "^"+o.test()+"$", "-seeds", fmt.Sprint(seeds), "-digests")
		output, err := other.CombinedOutput()
		if err != nil {
			t.Fatalf("the other process has failed: %v\n%s", err, output)
		}
		for o.seed = count; o.seed > 0; o.seed-- {
			if line := simulate(t, o).digestLine(); !strings.Contains(string(output), line+"\n") {
				t.Errorf("%s: %s differs in another process; look for real time, addresses or state that outlives a run", o.test(), line)
			}
		}
	}
}

// Go starts the timers of a select in the order of their channels' addresses, which must not decide a tie.
func TestRunsRepeatExactlyAtOtherAddresses(t *testing.T) {
	needReplay(t)
	want := breakTimerTies(t)
	for range 10 {
		runtime.GC() // later channels reuse the freed memory
		if got := breakTimerTies(t); got != want {
			t.Fatalf("the winners among simultaneous timers are\n%s\nbut in the first run they were\n%s", got, want)
		}
	}
}

// breakTimerTies returns a letter for the winner of each of many pairs of timers. The two timers of a
// pair are allocated far apart, so that either can have the lower address.
func breakTimerTies(t *testing.T) string {
	var winners []byte
	synctest.Test(t, func(*testing.T) {
		defer control(1, 0)()
		const pairs = 200
		var timers [2 * pairs]<-chan time.Time
		for i := range timers {
			timers[i] = time.After(time.Duration(1+i%pairs) * time.Second)
		}
		for i := range pairs {
			select {
			case <-timers[i]:
				winners = append(winners, 'a')
			case <-timers[pairs+i]:
				winners = append(winners, 'b')
			}
		}
	})
	return string(winners)
}
