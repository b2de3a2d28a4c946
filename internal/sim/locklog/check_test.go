package locklog_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/sim/locklog"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// line returns a log line at the given millisecond. more may override the owner derived from the
// token.
func line(ms int, message string, token int, more string) string {
	at := time.UnixMilli(int64(ms) + 1.7e12).UTC().Format(time.RFC3339Nano)
	return fmt.Sprintf(`{"time":%q,"level":"DEBUG","msg":%q,"key":"k","token":%d,"owner":"%d"%s}`+"\n", at, message, token, token, more)
}

const (
	byA = `,"holder":"A","left":6000000000`
	byB = `,"holder":"B","left":6000000000`
)

func TestJudgeClassifiesOverlaps(t *testing.T) {
	got, renewed, released, lost := "lock acquired", "lock renewed", "lock released", "lock lost"
	withHandle := line(0, got, 1, byA) + line(1, "lock handed over", 1, "") + line(2, got, 1, byA)
	loss := func(reason string) string {
		return line(3000, lost, 1, `,"error":"quorum: lease on \"k\" with token 1 lost: `+reason+`"`)
	}
	takenOver := loss(quorum.LostTakenOver.String())
	elsewhere := line(3001, released, 1, `,"elsewhere":true`)
	for _, c := range []struct {
		name    string
		log     string
		certain string // the violated checks at a skew of 100 ms
		unclear int
		close   int
		gaps    int
		leases  int
	}{
		{"one after another", line(0, got, 1, byA) + line(1000, released, 1, "") + line(1001, got, 2, byB) + line(2000, released, 2, ""), "", 0, 0, 0, 2},
		{"files in the wrong order", line(1001, got, 2, byB) + line(1000, released, 1, "") + line(0, got, 1, byA), "", 0, 0, 0, 2},
		{"renewed during another lease", line(0, got, 1, byA) + line(1000, got, 2, byB) + line(2000, renewed, 1, ""), "exclusion", 0, 0, 0, 2},
		{"released during another lease", line(0, got, 1, byA) + line(1000, got, 2, byB) + line(2000, released, 1, ""), "exclusion", 0, 0, 0, 2},
		{"released in time, but the stores responded late", line(0, got, 1, byA) + line(1000, got, 2, byB) + line(2000, released, 1, `,"releasing":1100000000`), "", 0, 0, 0, 2},
		{"released in time, logged by a fast clock", line(0, got, 1, byA) + line(1000, got, 2, byB) + line(1090, released, 1, ""), "", 0, 1, 0, 2},
		{"expired in time, but noticed late", line(0, got, 1, byA) + line(6010, got, 2, byB) + line(9000, lost, 1, ""), "", 0, 0, 0, 2},
		{"released long after its last remaining renewal", line(0, got, 1, byA) + line(20_000, got, 2, byB) + line(21_000, released, 2, "") +
			line(30_000, released, 1, `,"held":30000000000`), "", 1, 0, 0, 2},
		{"durations in microseconds", line(0, got, 1, `,"left":6000000`) + line(1000, got, 2, byB) + line(2000, released, 1, `,"held":2000000`), "", 1, 0, 0, 2},
		{"killed", line(0, got, 1, byA) + line(6010, got, 2, byB), "", 0, 0, 0, 2},
		{"killed, or the end of the log is missing", line(0, got, 1, byA) + line(1000, got, 2, byB), "", 1, 0, 0, 2},
		{"the start of the log is missing", line(1000, renewed, 1, byA) + line(2000, got, 2, byB) + line(3000, renewed, 1, ""), "exclusion", 0, 0, 0, 2},
		{"only the release remains", line(1000, got, 2, byB) + line(2000, released, 2, "") + line(3000, released, 1, `,"held":3000000000`), "exclusion", 0, 0, 0, 2},
		{"only the release of a later lease remains", line(0, got, 1, byA) + line(1000, released, 1, "") + line(3000, released, 2, `,"held":1990000000`), "", 0, 0, 0, 2},
		{"the time held was rounded up", line(0, got, 1, byA) + line(1000, released, 1, "") + line(200_600, released, 2, `,"held":200000000000`), "", 0, 0, 0, 2},
		{"an overlap before the first remaining renewal", line(500, got, 2, byB) + line(1000, released, 2, "") + line(2000, renewed, 1, byA) +
			line(3000, released, 1, `,"held":3000000000`), "exclusion", 0, 0, 0, 2},
		{"only the handover remains", line(1000, got, 2, byB) + line(2000, released, 2, "") + line(3000, "lock handed over", 1, `,"held":3000000000`), "exclusion", 0, 0, 0, 2},
		{"only the loss remains", line(6010, got, 2, byB) + line(9000, lost, 1, `,"held":9000000000`) + line(9500, released, 2, ""), "", 1, 0, 0, 2},
		{"a lower token", line(0, got, 5, byA) + line(1000, released, 5, "") + line(2000, got, 4, byB), "order", 0, 0, 0, 2},
		{"a lower token requested earlier", line(0, got, 5, byA) + line(1000, released, 5, "") + line(2000, got, 4, byB+`,"waited":2500000000`), "", 0, 0, 0, 2},
		{"duplicate fencing token", line(0, got, 5, byA) + line(1000, released, 5, "") + line(2000, got, 5, byB+`,"owner":"x"`), "unique", 0, 0, 0, 2},
		{"a lower token during another lease", line(0, got, 5, byA) + line(1000, got, 4, byB) + line(2000, renewed, 5, ""), "exclusion", 0, 0, 0, 2},
		{"handed off", line(0, got, 5, byA) + line(1000, "lock handed over", 5, "") + line(990, got, 5, byB) + line(2000, renewed, 5, byB) + line(3000, released, 5, ""), "", 0, 0, 0, 1},
		{"released elsewhere", withHandle + line(1000, got, 2, byB) + takenOver + elsewhere, "", 0, 0, 0, 2},
		{"released elsewhere, files in the wrong order", elsewhere + takenOver + line(1000, got, 2, byB) + withHandle, "", 0, 0, 0, 2},
		{"released elsewhere, and then not renewed", withHandle + line(1000, got, 2, byB) + line(2000, "lock not renewed", 1, "") +
			line(3000, "lock handed over", 1, "") + elsewhere, "", 0, 0, 0, 2},
		{"released elsewhere, but renewed during another lease", withHandle + line(1000, got, 2, byB) + line(2000, renewed, 1, "") + takenOver + elsewhere,
			"exclusion", 0, 0, 0, 2},
		{"has a handle, and notices a loss", withHandle + line(1000, got, 2, byB) + takenOver, "", 1, 0, 0, 2},
		{"has a handle, and notices a loss after a reader", withHandle + line(1000, got, 2, byB+`,"mode":"shared"`) +
			loss(quorum.LostQuorum.String()+": no votes"), "", 1, 0, 0, 2},
		{"has a handle, and ends without a renewal", withHandle + line(1000, got, 2, byB) + loss(quorum.LostMaxHold.String()), "", 1, 0, 0, 2},
		{"has a handle, and is abandoned", withHandle + line(1000, got, 2, byB) + line(3000, "lock handed over", 1, ""), "", 1, 0, 0, 2},
		{"has a handle, and renews within the skew", withHandle + line(1000, got, 2, byB) + line(1050, renewed, 1, "") + takenOver, "", 1, 0, 0, 2},
		{"has a handle, and renews during another lease", withHandle + line(1000, got, 2, byB) + line(2000, renewed, 1, "") + takenOver,
			"exclusion", 0, 0, 0, 2},
		{"taken over without a handle", line(0, got, 1, byA) + line(1000, got, 2, byB) + takenOver, "exclusion", 0, 0, 0, 2},
		{"a reader overlaps a writer", line(0, got, 5, byA) + line(1000, got, 6, byB+`,"mode":"shared"`) + line(2000, released, 5, ""), "sharing", 0, 0, 0, 2},
		{"readers", line(0, got, 5, byA+`,"mode":"shared"`) + line(1000, got, 5, byB+`,"mode":"shared","owner":"x"`) + line(2000, released, 5, `,"mode":"shared"`) +
			line(3000, released, 5, `,"mode":"shared","owner":"x"`) + line(3001, got, 6, byB), "", 0, 0, 0, 3},
		{"released before it began", line(1000, got, 1, byA) + line(1000, released, 1, `,"releasing":5000000`), "", 0, 0, 0, 1},
		{"a file given twice", strings.Repeat(line(0, got, 1, byA)+line(1000, released, 1, ""), 2), "", 0, 0, 0, 1},
		{"no debug records", strings.ReplaceAll(line(0, got, 1, byA), "DEBUG", "INFO"), "", 0, 0, 1, 1},
		{"only a loss at error level", strings.ReplaceAll(line(0, lost, 1, ""), "DEBUG", "ERROR"), "", 0, 0, 1, 1},
		{"dropped records", line(0, got, 1, byA+`,"missed":3`), "", 0, 0, 1, 1},
		{"unrelated lines", `{"time":"x","msg":"token lock"}` + "\nlock {\n" + `{"msg":"lock store failed","store":"a"}` + "\n", "", 0, 0, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var logs locklog.Logs
			if err := logs.Read("log", strings.NewReader(c.log)); err != nil {
				t.Fatal(err)
			}
			v := logs.Judge(100 * time.Millisecond)
			var checks []string
			for _, f := range v.Findings {
				checks = append(checks, f.Check)
			}
			slices.Sort(checks)
			want := strings.Fields(c.certain)
			slices.Sort(want)
			if !slices.Equal(checks, want) || len(v.Unclear) != c.unclear || v.Close != c.close || len(v.Gaps) != c.gaps || v.Leases != c.leases {
				t.Errorf("unexpected verdict: %+v", v)
			}
		})
	}
}

// A paused job detects the loss of its lock while the next job is running.
func TestPausedJobIsReportedAsLate(t *testing.T) {
	var logs locklog.Logs
	log := line(0, "lock acquired", 1, byA) + line(6010, "lock acquired", 2, byB) + line(9000, "lock lost", 1, "") + line(9500, "lock released", 2, "") +
		line(10000, "lock acquired", 3, byA)
	if err := logs.Read("log", strings.NewReader(log)); err != nil {
		t.Fatal(err)
	}
	if v := logs.Judge(100 * time.Millisecond); v.Late != 1 || v.LateBy != 2990*time.Millisecond {
		t.Errorf("Late = %d, LateBy = %v; want 1, 2.99s", v.Late, v.LateBy)
	}
}

func TestReleaseFromElsewhereIsNotReportedAsALateJob(t *testing.T) {
	v := judge(t, line(0, "lock acquired", 1, byA)+line(1, "lock handed over", 1, "")+line(1000, "lock acquired", 2, byB)+line(3000, "lock lost", 1, ""))
	if v.Late != 0 || len(v.Unclear) != 1 {
		t.Errorf("unexpected verdict: %+v", v)
	}
}

// logFile is a log to which several goroutines write.
type logFile struct {
	mu sync.Mutex
	bytes.Buffer
}

func (f *logFile) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.Buffer.Write(p)
}

// checkLiveLogs runs do in a synctest bubble, with a Locker per simulated process, and checks their
// logs. newStore creates each process's store; if it is nil, they share one.
func checkLiveLogs(t *testing.T, newStore func(string, ...memstore.Option) *memstore.Store, do func(t *testing.T, locks []*quorum.Locker)) *locklog.Verdict {
	var logs locklog.Logs
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New("a", memstore.WithClock(clock.Go()))
		var files []*logFile
		var locks []*quorum.Locker
		for range 3 {
			if newStore != nil {
				store = newStore("a", memstore.WithClock(clock.Go()))
			}
			f := new(logFile)
			files = append(files, f)
			logger := slog.New(slog.NewJSONHandler(f, &slog.HandlerOptions{Level: slog.LevelDebug}))
			locks = append(locks, storetest.NewLocker(t, store, quorum.Log(logger), quorum.WithClock(clock.Go()), quorum.TTL(6*time.Second)))
		}
		do(t, locks)
		for _, l := range locks {
			_ = l.Close(context.Background())
		}
		synctest.Wait()
		for i, f := range files {
			if err := logs.Read(string(rune('a'+i))+".log", f); err != nil {
				t.Error(err)
			}
		}
	})
	return logs.Judge(0)
}

func mustAcquire(t *testing.T, l *quorum.Locker, key string, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), key, options...)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// No Lease operation produces a log with overlapping holders.
func TestCorrectLogsHaveNoFindings(t *testing.T) {
	v := checkLiveLogs(t, nil, func(t *testing.T, locks []*quorum.Locker) {
		var all sync.WaitGroup
		for _, l := range locks {
			all.Go(func() {
				for range 5 {
					lease := mustAcquire(t, l, "k")
					time.Sleep(3 * time.Second)
					_ = lease.Release(t.Context())
				}
			})
		}
		all.Wait()
		reader, second := mustAcquire(t, locks[0], "modes", quorum.Shared()), mustAcquire(t, locks[1], "modes", quorum.Shared())
		time.Sleep(10 * time.Second)
		_ = second.Release(t.Context())
		writer, err := reader.Promote(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if err := writer.Demote(t.Context()); err != nil {
			t.Fatal(err)
		}
		second = mustAcquire(t, locks[1], "modes", quorum.Shared())
		time.Sleep(10 * time.Second)
		_, _ = writer.Release(t.Context()), second.Release(t.Context())
		_ = mustAcquire(t, locks[2], "modes").Release(t.Context())
		mustAcquire(t, locks[0], "modes", quorum.NoRenew()) // expires without a release
		mustAcquire(t, locks[1], "modes")                   // released by Close
	})
	if len(v.Findings)+len(v.Unclear)+len(v.Gaps)+v.Close != 0 {
		t.Errorf("unexpected verdict: %+v", v)
	}
	if v.Names != 2 || v.Leases != 23 {
		t.Errorf("got %d leases on %d keys, want 23 on 2", v.Leases, v.Names)
	}
}

// Two services with disjoint stores both acquire the lock.
func TestDisjointStoresProduceAnOverlap(t *testing.T) {
	v := checkLiveLogs(t, memstore.New, func(t *testing.T, locks []*quorum.Locker) {
		first := mustAcquire(t, locks[0], "invoices", quorum.Label("billing"))
		time.Sleep(time.Second)
		second := mustAcquire(t, locks[1], "invoices")
		time.Sleep(10 * time.Second)
		_, _ = first.Release(t.Context()), second.Release(t.Context())
	})
	var checks []string
	for _, f := range v.Findings {
		checks = append(checks, f.Check)
		if f.Key != "invoices" || f.For != 10*time.Second || !strings.HasPrefix(f.Holders[0].Label, "billing (") ||
			f.Holders[0].From.String() != "a.log:1" || f.Holders[1].From.File != "b.log" || f.Holders[1].Ended != "lock released" {
			t.Errorf("unexpected finding: %v", f)
		}
	}
	if !slices.Equal(checks, []string{"exclusion"}) || len(v.Unclear) != 0 {
		t.Fatalf("unexpected verdict: %+v", v)
	}
}

// A forced acquisition does not count as an overlap once the first holder has detected it.
func TestForcedTakeoverIsAttributedToForce(t *testing.T) {
	v := checkLiveLogs(t, nil, func(t *testing.T, locks []*quorum.Locker) {
		mustAcquire(t, locks[0], "invoices")
		time.Sleep(time.Second)
		if _, err := locks[1].Force(t.Context(), "invoices"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
	})
	for _, f := range v.Findings { // unless a store notified the holder immediately
		if !strings.Contains(f.Holders[0].Ended, "lock lost: forced by") {
			t.Errorf("%v", f)
		}
	}
}
