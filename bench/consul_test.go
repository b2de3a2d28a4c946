//go:build linux

package bench

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

var consulBackend = backend{
	name: "Consul", dsn: "consul://%s", opener: consulstore.Opener(), contenders: 64,
	start: startConsul,
	count: func(tb testing.TB, addr string) count {
		m := scrape(tb, "http://"+addr+"/v1/agent/metrics?format=prometheus")
		return count{commands: m.sum("consul_api_http_count"), writes: m.sum("consul_raft_apply"), cpu: m.cpu()}
	},
	baselines: func(addr string) []row { return []row{consulLock(addr)} },
}

// consulLock disables compression, as consulstore does for a DSN. Each of its locks also runs a
// blocking query, so it keeps two idle connections for each goroutine.
func consulLock(addr string) row {
	return row{name: "api.Lock", open: func(s *servers) locks {
		transport := &http.Transport{MaxIdleConnsPerHost: 2 * manyGoroutines.goroutines, DisableCompression: true}
		return consulLocks{consulClient(s.tb, &api.Config{Address: addr, Transport: transport}), make(chan string, 1024)}
	}}
}

func startConsul(tb testing.TB, manyClients bool) string {
	connections := 200 // Consul's default
	if manyClients {
		connections = 2000
	}
	addr := testserver.Consul(tb,
		testserver.ConsulConfig("limits", map[string]any{"http_max_conns_per_client": connections}),
		testserver.ConsulConfig("telemetry", map[string]any{"prometheus_retention_time": "1h", "disable_hostname": true}),
	).Addr
	awaitConsulSessions(tb, addr)
	return addr
}

// awaitConsulSessions waits until an agent can create sessions, which requires its node in the catalog.
func awaitConsulSessions(tb testing.TB, addr string) {
	sessions := consulClient(tb, &api.Config{Address: addr}).Session()
	for began := time.Now(); ; <-time.After(50 * time.Millisecond) {
		_, _, err := sessions.Create(nil, nil)
		if err == nil {
			return
		}
		if time.Since(began) > time.Minute {
			tb.Fatal(err)
		}
	}
}

func consulClient(tb testing.TB, config *api.Config) *api.Client {
	c, err := api.NewClient(config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(config.HttpClient.CloseIdleConnections)
	return c
}

// consulLocks are the locks of Consul's client library. They reuse sessions, which halves
// their Raft writes compared with the library's default of one session for each lock.
type consulLocks struct {
	*api.Client
	sessions chan string // unused ones; they outlast the benchmark without renewals
}

func (c consulLocks) acquire(ctx context.Context, key string) (_ held, err error) {
	var session string
	select {
	case session = <-c.sessions:
	default:
		if session, _, err = c.Session().Create(&api.SessionEntry{TTL: "1h"}, nil); err != nil {
			return nil, err
		}
	}
	// Lock notices a cancellation only between two blocking queries.
	l, err := c.LockOpts(&api.LockOptions{Key: key, Session: session, LockWaitTime: time.Second})
	if err != nil {
		return nil, err
	}
	if lost, err := l.Lock(ctx.Done()); lost == nil {
		c.sessions <- session
		return nil, errors.Join(errors.New("consul: lock not acquired"), err, ctx.Err())
	}
	return releaseFunc(func(context.Context) error {
		defer func() { c.sessions <- session }()
		return l.Unlock()
	}), nil
}
