package partition_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/storetest"
)

func (p *process) mustBeRunning(t *testing.T) {
	t.Helper()
	select {
	case err := <-p.result:
		t.Fatalf("Run returned %v", err)
	default:
	}
}

func TestBusyLockerDoesNotStopRun(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		p := c.connect(quorum.InFlight(1))
		p.inject(storetest.Latency(100 * time.Millisecond))
		c.run(p, names(64))
		time.Sleep(ttl)
		p.mustBeRunning(t)
		c.settle("start", 64, limit)
	})
}

func TestCheckpointTimeoutDoesNotStopRun(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.work = func(ctx context.Context, _ string, lease *quorum.Lease) error {
			for ; ; time.Sleep(time.Second) {
				limited, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
				err := lease.SetValue(limited, "offset")
				if cancel(); err != nil {
					return err
				}
			}
		}
		p := c.join(names(2))
		c.settle("start", 2, limit)
		p.inject(storetest.Hang())
		time.Sleep(3 * time.Second)
		p.inject()
		time.Sleep(ttl + limit)
		p.mustBeRunning(t)
		c.settle("recovery", 2, limit)
	})
}

func TestUnsuitableServersStopRunOnlyIfTheyRuleOutAQuorum(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		unsuitable := storetest.Always(storetest.Fail(quorum.Undelivered(quorum.ErrUnsupported)))
		p := c.connect()
		p.network[0].Set(unsuitable)
		p.network[1].Set(storetest.Always(storetest.Hang()))
		c.run(p, names(2))
		time.Sleep(ttl)
		p.mustBeRunning(t)
		p.network[1].Set(unsuitable)
		select {
		case err := <-p.result:
			if !errors.Is(err, quorum.ErrUnsupported) {
				t.Errorf("Run returned %v, want ErrUnsupported", err)
			}
		case <-time.After(ttl):
			t.Error("Run keeps retrying")
		}
	})
}

func TestNameWhoseValueBelongsToOnceIsRejected(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		fn := func(context.Context, string, *quorum.Lease) error { return errors.New("the function was called") }
		err := partition.Run(t.Context(), c.connect().locks, "g", []string{"a#once"}, fn)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), `ends in "#once"`) {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestLowerDefaultTTLDoesNotStopRun(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		p := c.join(names(2), quorum.TTL(30*time.Second))
		time.Sleep(time.Minute)
		if err := p.locks.Configure(quorum.TTL(8 * time.Second)); err != nil {
			t.Fatal(err)
		}
		c.join(names(2))
		time.Sleep(time.Minute)
		p.mustBeRunning(t)
		c.settle("join", 2, limit)
	})
}
