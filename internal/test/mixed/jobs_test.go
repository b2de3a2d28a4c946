//go:build linux

package mixed

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/mw/gocronmw"
)

// skewed is the clock of a machine that is ahead.
type skewed struct {
	clockwork.Clock
	ahead time.Duration
}

func (s skewed) Now() time.Time { return s.Clock.Now().Add(s.ahead) }

// TestScheduledJobRunsOncePerTick runs an instantaneous job every second on three schedulers whose
// clocks differ by seconds, with locks on three Redis servers.
func TestScheduledJobRunsOncePerTick(t *testing.T) {
	t.Parallel() // it mostly waits
	const ticks = 20
	var dsns []string
	for range 3 {
		dsns = append(dsns, "redis://"+testserver.Redis(t).Addr)
	}
	var runs atomic.Int32
	enough := make(chan struct{})
	var locks *quorum.Locker
	var machines []gocron.Scheduler
	for i := range 3 {
		set, err := quorum.Open(t.Context(), dsns, openers...)
		if err != nil {
			t.Fatal(err)
		}
		locks, err = quorum.New(set, quorum.TTL(time.Minute), quorum.CallLimit(15*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		defer locks.Close(context.Background())
		if i == 0 {
			acceptance.Initialize(t, locks)
		}
		clock := skewed{clockwork.NewRealClock(), time.Duration(i) * 1500 * time.Millisecond}
		s, err := gocron.NewScheduler(gocron.WithClock(clock), gocron.WithStopTimeout(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		_, err = gocronmw.NewJob(s, locks, "invoices", gocron.CronJob("* * * * * *", true), func(context.Context) error {
			if runs.Add(1) == ticks {
				close(enough)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		machines = append(machines, s)
	}
	for _, s := range machines {
		s.Start()
	}
	select {
	case <-enough:
	case <-time.After(5 * time.Minute):
		t.Errorf("only %d runs in five minutes", runs.Load())
	}
	for _, s := range machines {
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	}
	done, err := locks.Ticks(t.Context(), "invoices")
	if err != nil || len(done) != int(runs.Load()) {
		t.Errorf("%d runs for %d ticks: %v, %v", runs.Load(), len(done), done, err)
	}
}
