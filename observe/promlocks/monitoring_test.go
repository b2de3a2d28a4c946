//go:build unix

package promlocks_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/observe/promlocks"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// scraped is a Prometheus server that scrapes this process.
type scraped struct {
	t      *testing.T
	url    string
	locks  *quorum.Locker
	stores []*storetest.Spoiled
}

// scrape exports the metrics of a Locker on three stores. It starts Prometheus with the alert rules
// from the monitoring directory, without their pending periods.
func scrape(t *testing.T, options ...promlocks.Option) *scraped {
	t.Helper()
	s := &scraped{t: t}
	var members []quorum.Store
	for _, name := range []string{"redis-a", "redis-b", "redis-c"} {
		store := storetest.Spoil(memstore.New(name))
		t.Cleanup(store.Close)
		s.stores, members = append(s.stores, store), append(members, store)
	}
	set, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		t.Fatal(err)
	}
	// These settings avoid lost locks and timeouts on a loaded machine.
	locks, err := quorum.New(set, quorum.TTL(time.Minute), quorum.RenewEvery(250*time.Millisecond), quorum.CallLimit(30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	s.locks = locks
	registry := prometheus.NewRegistry()
	registry.MustRegister(promlocks.New(locks, options...))
	l, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // ends with the test
	t.Cleanup(func() { _ = server.Close() })

	rules := regexp.MustCompile(`(?m)^ *for: .*\n`).ReplaceAllString(read(t, "monitoring/alerts.yaml"), "")
	s.url = testserver.Prometheus(t, fmt.Sprintf(`
global: {scrape_interval: 1s, evaluation_interval: 250ms}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: shop
    static_configs: [{targets: ["%s"]}]
`, l.Addr()), map[string]string{"alerts.yaml": rules})
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return s
}

// run calls workload in the background until the test ends.
func (s *scraped) run(workload func(context.Context, *quorum.Locker)) {
	var running sync.WaitGroup
	running.Go(func() { workload(s.t.Context(), s.locks) }) // ends with the test
	s.t.Cleanup(running.Wait)
}

// use acquires locks until ctx is canceled. It holds one, which is renewed and may be lost, and
// releases the others quickly.
func use(ctx context.Context, locks *quorum.Locker) {
	var held *quorum.Lease
	for ctx.Err() == nil {
		if held.Err() != nil {
			held, _ = locks.TryAcquire(ctx, "held")
		}
		_ = locks.Do(ctx, "short", func(context.Context, *quorum.Lease) error { return nil }, quorum.Wait(0))
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// get decodes the data field of a Prometheus API response.
func (s *scraped) get(path string, data any) {
	s.t.Helper()
	r, err := http.Get(s.url + path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(text, &struct{ Data any }{data})
	}
	if err != nil || r.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s %v\n%s", path, r.Status, err, text)
	}
}

// await polls done, with a timeout that suits a loaded machine.
func (s *scraped) await(what string, done func() (bool, any)) {
	s.t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; <-time.After(100 * time.Millisecond) {
		ok, state := done()
		if ok {
			return
		}
		if time.Now().After(end) {
			s.t.Fatalf("timed out after two minutes waiting for %s; last state: %v", what, state)
		}
	}
}

// awaitAlerts waits until exactly the given alerts fire.
func (s *scraped) awaitAlerts(when string, want ...string) {
	s.t.Helper()
	s.await("the alerts "+when, func() (bool, any) {
		var data struct {
			Alerts []struct {
				Labels, Annotations map[string]string
				State               string
			}
		}
		s.get("/api/v1/alerts", &data)
		var firing []string
		for _, a := range data.Alerts {
			if a.State == "firing" {
				firing = append(firing, a.Labels["alertname"])
			}
			if text := fmt.Sprint(a.Annotations); strings.Contains(text, "<no value>") || strings.Contains(text, "error expanding") {
				s.t.Errorf("an alert has a broken annotation: %s", text)
			}
		}
		slices.Sort(firing)
		return slices.Equal(slices.Compact(firing), want), firing
	})
}

// TestDashboardAndAlerts runs each dashboard query on a real Prometheus server, and injects store
// failures until each alert fires.
func TestDashboardAndAlerts(t *testing.T) {
	t.Parallel()
	s := scrape(t)
	s.run(use)
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(read(t, "monitoring/dashboard.json")), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("%d panels, %v", len(dashboard.Panels), err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			query := strings.NewReplacer("$job", ".*", "$__rate_interval", "1m").Replace(target.Expr)
			s.await(fmt.Sprintf("%s: %s", panel.Title, query), func() (bool, any) {
				var data struct {
					Result []struct{ Value [2]any }
				}
				s.get("/api/v1/query?query="+url.QueryEscape(query), &data)
				return len(data.Result) > 0 && data.Result[0].Value[1] != "NaN", data.Result
			})
		}
	}
	s.awaitAlerts("while all stores are healthy")
	down := storetest.Always(storetest.Fail(errors.New("connection refused")))
	s.stores[0].Set(down)
	s.awaitAlerts("while one store is down", "LockStoreDown", "QuorumNoRedundancy")
	lease, err := s.locks.Force(t.Context(), "held")
	if err != nil {
		t.Fatal(err)
	}
	s.awaitAlerts("after a forced takeover", "LockStoreDown", "LocksLost", "QuorumNoRedundancy")
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	s.stores[1].Set(down)
	s.awaitAlerts("while two stores are down", "LockStoreDown", "LocksLost", "LocksNotAcquired", "QuorumUnavailable")
	s.stores[0].Set()
	s.stores[1].Set()
	s.awaitAlerts("after recovery", "LockStoreErrors", "LocksLost", "LocksNotAcquired") // these cover the last minutes
}

// No acquisition completes in this test, so only the gauges and the store errors can raise an alert.
func TestAlertsFireWhileAllCallersWait(t *testing.T) {
	t.Parallel()
	s := scrape(t)
	lease, err := s.locks.Acquire(t.Context(), "first", quorum.NoRenew(), quorum.AskOrder(quorum.AllAtOnce))
	if err == nil {
		err = lease.Release(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	reject := func(err error) storetest.Rule {
		return storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.Fail(quorum.Undelivered(err)))
	}
	full := reject(errors.New("out of memory"))
	s.stores[0].Set(full)
	s.awaitAlerts("while one store is full", "LockStoreDown", "QuorumNoRedundancy")
	s.stores[1].Set(full)
	s.run(func(ctx context.Context, locks *quorum.Locker) {
		if _, err := locks.Acquire(ctx, "k"); ctx.Err() == nil {
			t.Errorf("Acquire = %v, want it to keep waiting", err)
		}
	})
	s.awaitAlerts("while two stores are full", "LockStoreDown", "QuorumUnavailable")
	s.stores[0].Set(reject(fs.ErrPermission))
	s.stores[1].Set(reject(fs.ErrPermission))
	s.awaitAlerts("while the client may only read", "LockStoreErrors")
}

// With KeyLabel, a series first appears with the value 1.
func TestAlertFiresOnTheFirstFailureOfASeries(t *testing.T) {
	t.Parallel()
	s := scrape(t, promlocks.KeyLabel(func(key string) string { return key }))
	for _, store := range s.stores {
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
	}
	if _, err := s.locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
		t.Fatalf("TryAcquire = %v, want ErrNoQuorum", err)
	}
	s.awaitAlerts("after one failure", "LockStoreDown", "LocksNotAcquired", "QuorumUnavailable")
}
