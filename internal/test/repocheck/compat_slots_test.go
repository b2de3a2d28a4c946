//go:build linux

package repocheck

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/testserver"
)

const (
	fleetSlots        = 4
	clientsPerVersion = 2
	// fleetLoad is the demand as a multiple of the capacity. The other versions could fill the slots
	// without any one of them, so none is served merely because a slot is left over.
	fleetLoad = 2

	fleetWarmUp = 2 * time.Second // lets a backlog form before grants count
	fleetSample = 4 * time.Second // the shortest time for which grants count
	// A client starves if it does not get minGrants while calls keep arriving. starvationLimit only ends
	// such a run.
	minGrants       = 3
	starvationLimit = time.Minute
)

// Versions wait for a slot in different ways: the sixth release ignores the turnstile, and the seventh
// sends a whole backlog through it. Both therefore stay in this test after later releases.
func TestSemaphoreSharedWithReleasesKeepsItsLimitAndStarvesNoClient(t *testing.T) {
	testserver.Integration(t)
	programs := map[string]string{"current": buildSlotClient(t, ".")}
	for _, release := range append(testserver.ReleasesSince(testserver.SeventhRelease), testserver.SixthRelease) {
		programs[release.String()] = buildSlotClient(t, release.Tree(t))
	}
	for name, hold := range map[string]time.Duration{"short holds": 25 * time.Millisecond, "long holds": 250 * time.Millisecond} {
		t.Run(name, func(t *testing.T) { testSharedSemaphore(t, programs, hold) })
	}
}

func buildSlotClient(t *testing.T, tree string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "slots")
	testserver.Build(t, tree, program, absolute(t, "internal/test/repocheck/testdata/slots.go"))
	return program
}

func testSharedSemaphore(t *testing.T, programs map[string]string, hold time.Duration) {
	clients := startFleet(t, programs, hold)
	time.Sleep(fleetWarmUp)
	from := clock.Machine().Now()
	time.Sleep(fleetSample)
	sample := period{from, clock.Machine().Now()}
	starves := func(c *slotClient) bool { return c.grants(sample) < minGrants }
	for slices.ContainsFunc(clients, starves) && sample.length() < starvationLimit && !t.Failed() {
		time.Sleep(100 * time.Millisecond)
		sample.until = clock.Machine().Now()
	}
	for _, c := range clients {
		c.stop()
	}

	var work []period
	grants, total := map[string]int{}, 0
	for _, c := range clients {
		<-c.exited
		n := c.grants(sample)
		if starves(c) {
			t.Errorf("a client of version %s got %d grants in %v, want at least %d", c.version, n, sample.length(), minGrants)
		}
		work = append(work, c.work...)
		grants[c.version] += n
		total += n
	}
	if peak := peakOverlap(work); peak != fleetSlots {
		t.Errorf("up to %d calls worked concurrently, want %d", peak, fleetSlots)
	}
	for _, version := range slices.Sorted(maps.Keys(grants)) {
		t.Logf("%-12s %3d%% (%d of %d grants in %v)", version, 100*grants[version]/max(total, 1), grants[version], total, sample.length())
	}
}

// startFleet starts a Redis server and the clients of each version.
func startFleet(t *testing.T, programs map[string]string, hold time.Duration) (clients []*slotClient) {
	t.Helper()
	proxy := testserver.NewProxy(t, testserver.Redis(t).Addr)
	proxy.Delay(2 * time.Millisecond) // so that short holds outpace the turnstile on any machine
	store := "-store=redis://" + proxy.Addr
	if out, err := testserver.Command(t, programs["current"], store, "-init").CombinedOutput(); err != nil {
		t.Fatalf("initialize the store: %v\n%s", err, out)
	}
	interval := hold * time.Duration(clientsPerVersion*len(programs)) / (fleetSlots * fleetLoad)
	for seed, version := range slices.Repeat(slices.Sorted(maps.Keys(programs)), clientsPerVersion) {
		clients = append(clients, startSlotClient(t, version, programs[version], store,
			fmt.Sprint("-slots=", fleetSlots), fmt.Sprint("-hold=", hold), fmt.Sprint("-interval=", interval), fmt.Sprint("-seed=", seed)))
	}
	return clients
}

// slotClient is a process of testdata/slots.go.
type slotClient struct {
	version string
	stop    func() // ends the arrivals and cancels the waiting calls
	exited  chan struct{}

	mu   sync.Mutex
	work []period
}

func startSlotClient(t *testing.T, version, program string, args ...string) *slotClient {
	t.Helper()
	cmd := testserver.Command(t, program, args...)
	cmd.Stderr = t.Output()
	input, err1 := cmd.StdinPipe()
	output, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	c := &slotClient{version: version, stop: func() { _ = input.Close() }, exited: make(chan struct{})}
	go func() { // ends with the process, which is killed when the test ends
		defer close(c.exited)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			var p period
			if _, err := fmt.Sscan(lines.Text(), &p.from, &p.until); err != nil {
				t.Errorf("a client of version %s printed %q: %v", version, lines.Text(), err)
			}
			c.mu.Lock()
			c.work = append(c.work, p)
			c.mu.Unlock()
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("a client of version %s failed: %v", version, err)
		}
	}()
	t.Cleanup(func() { <-c.exited })
	return c
}

// grants counts the finished work that began during sample.
func (c *slotClient) grants(sample period) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return countPeriods(c.work, func(p period) bool { return sample.contains(p.from) })
}

// period is a half-open interval on the machine's clock.
type period struct{ from, until clock.Instant }

func (p period) contains(at clock.Instant) bool { return p.from <= at && at < p.until }

func (p period) length() time.Duration { return p.until.Sub(p.from).Round(time.Millisecond) }

// peakOverlap returns the largest number of periods that contain the same instant.
func peakOverlap(periods []period) (peak int) {
	for _, p := range periods {
		peak = max(peak, countPeriods(periods, func(other period) bool { return other.contains(p.from) }))
	}
	return peak
}

func countPeriods(periods []period, match func(period) bool) (n int) {
	for _, p := range periods {
		if match(p) {
			n++
		}
	}
	return n
}
