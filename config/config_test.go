package config_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/stores/memstore"
)

// write creates a configuration file and returns its path.
func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func load(t *testing.T, path string, environ ...string) *config.Set {
	t.Helper()
	set, err := config.Load(t.Context(), path, environ, memstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = set.Close(context.Background()) })
	return set
}

func resource(t *testing.T, set *config.Set, name string) *config.Resource {
	t.Helper()
	r, err := set.Resource(name)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

var files = map[string]string{
	"locks.yaml": "default: memory://a\ninvoices: [memory://b, memory://c?name=c, memory://d]\n" +
		"reports:\n  stores: [memory://e, memory://f]\n  strategy: unanimous\n  ttl: 30s\n  in_flight: 9\n  order: all at once\n  fail_on_outage: true\n",
	"locks.json": `{"default": "memory://a", "invoices": ["memory://b", "memory://c", "memory://d"],
		"reports": {"stores": ["memory://e", "memory://f"], "strategy": "unanimous", "ttl": "30s", "in_flight": 9, "order": "all at once", "fail_on_outage": true}}`,
	"locks.toml": "default = 'memory://a'\ninvoices = ['memory://b', 'memory://c', 'memory://d']\n" +
		"[reports]\nstores = ['memory://e', 'memory://f']\nstrategy = 'unanimous'\nttl = '30s'\nin_flight = 9\norder = 'all at once'\nfail_on_outage = true\n",
}

func TestNamedResourcesFromEachFormat(t *testing.T) {
	for name, text := range files {
		t.Run(name, func(t *testing.T) {
			set := load(t, write(t, name, text))
			for _, row := range []struct {
				resource string
				votes    int
				ttl      time.Duration
			}{{"default", 1, 15 * time.Second}, {"invoices", 3, 15 * time.Second}, {"reports", 2, 30 * time.Second}} {
				lease, err := resource(t, set, row.resource).TryAcquire(t.Context(), "k")
				if err != nil {
					t.Fatal(err)
				}
				if left := lease.Remaining(); len(lease.Votes()) != row.votes || left <= row.ttl-10*time.Second || left > row.ttl {
					t.Errorf("%s: %d votes, %v left; want %d and nearly %v", row.resource, len(lease.Votes()), left, row.votes, row.ttl)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			if _, err := set.Resource("report"); !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "default, invoices, reports") {
				t.Errorf("an unknown resource: %v", err)
			}
		})
	}
}

func must(lease *quorum.Lease, err error) *quorum.Lease {
	if err != nil {
		panic(err)
	}
	return lease
}

func TestSettingsAreCheckedAtStart(t *testing.T) {
	const secret = "hunter2"
	for name, row := range map[string]struct {
		text, want string // the file, and a substring of the expected error
	}{
		"unknown field":        {"reports: {stores: memory://a, tll: 3s}", `resource "reports" has an unknown setting "tll"`},
		"no stores":            {"reports: {ttl: 3s}", `resource "reports": stores`},
		"TTL without unit":     {"reports: {stores: memory://a, ttl: 30}", `resource "reports": ttl`},
		"TTL below zero":       {"reports: {stores: memory://a, ttl: -3s}", `resource "reports"`},
		"TTL above MaxTTL":     {"reports: {stores: memory://a, ttl: 3h}", `resource "reports"`},
		"strategy":             {"reports: {stores: memory://a, strategy: most}", `resource "reports": strategy`},
		"text after the count": {"reports: {stores: [memory://a, memory://b, memory://c], strategy: at least 2 of 3}", `resource "reports": strategy`},
		"fractional count":     {"reports: {stores: [memory://a, memory://b, memory://c], strategy: at least 2.9}", `resource "reports": strategy`},
		"negative wait":        {"reports: {stores: memory://a, wait: -5s}", `resource "reports": wait: must not be negative`},
		"drift":                {"reports: {stores: memory://a, drift_rate: much}", `resource "reports": drift_rate`},
		"tab indentation":      {"reports:\n\tstores: memory://a", "near line 2; YAML must be indented with spaces"},
		"unsafe strategy":      {"reports: {stores: [memory://a, memory://b, memory://c, memory://d], strategy: at least 2}", `resource "reports"`},
		"order":                {"reports: {stores: memory://a, order: random}", `resource "reports": order`},
		"non-numeric count":    {"reports: {stores: memory://a, in_flight: many}", `resource "reports": in_flight`},
		"zero count":           {"reports: {stores: memory://a, in_flight: 0}", `resource "reports"`},
		"flag":                 {"reports: {stores: memory://a, cluster: perhaps}", `resource "reports": cluster`},
		"duplicate store":      {"reports: [memory://a, memory://a]", `resource "reports"`},
		"unknown scheme":       {"reports: nfs://u:" + secret + "@host/x", `resource "reports": stores`},
		"no DSN":               {"reports: [{url: 'memory://u:" + secret + "@a'}]", `resource "reports": stores`},
		"bad DSN":              {"reports: 'memory://u:" + secret + "@a:port'", `resource "reports": stores: quorum: open store 1 of 1: invalid option: DSN "memory://xxxxx": invalid host, port`},
		"number as stores":     {"reports: 3", `resource "reports": stores: expected a DSN or a list`},
		"table as label":       {"reports: {stores: memory://a, label: {a: b}}", `resource "reports": label: expected a string`},
		"Markdown code fence":  {"```yaml\nreports: memory://a\n```\n", "syntax error"},
		"malformed":            {"reports: [memory://u:" + secret + "@a", "syntax error"},
		"cluster with memory":  {"reports: {stores: memory://a, cluster: true}", `resource "reports"`},
	} {
		_, err := config.Load(t.Context(), write(t, "locks.yaml", row.text), nil, memstore.Opener())
		if err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v; want an error that contains %q and no password", name, err, row.want)
		}
	}
	for file, text := range map[string]string{"locks.json": "{\n\"a\": \"memory://a\",\n}", "locks.toml": "a = 'memory://a'\n\nb = memory://b\n"} {
		if _, err := config.Load(t.Context(), write(t, file, text), nil, memstore.Opener()); err == nil || !strings.Contains(err.Error(), "near line 3") {
			t.Errorf("%s: %v, want an error near line 3", file, err)
		}
	}
	_, err := config.Load(t.Context(), "", []string{"QUORUM_STORES=memory://a", "QUORUM_TTL=soon"}, memstore.Opener())
	if err == nil || !strings.Contains(err.Error(), "variable QUORUM_TTL") {
		t.Errorf("a bad variable: %v", err)
	}
	for _, path := range []string{"locks.ini", filepath.Join(t.TempDir(), "missing.yaml")} {
		if _, err := config.Load(t.Context(), path, nil); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestReloadedTTLAppliesOnlyToNewLeases(t *testing.T) {
	path := write(t, "locks.yaml", "reports: {stores: memory://a, ttl: 20s}\n")
	set := load(t, path)
	reports := resource(t, set, "reports")
	old := must(reports.Acquire(t.Context(), "old"))
	change := func(text string) error {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return set.Reload(nil)
	}
	var wg sync.WaitGroup
	for i := range 8 { // acquire leases concurrently with the reload
		wg.Go(func() {
			for j := range 20 {
				lease, err := reports.TryAcquire(t.Context(), fmt.Sprint(i, "-", j))
				if err != nil {
					t.Error(err)
					return
				}
				_ = lease.Release(t.Context())
			}
		})
	}
	if err := change("reports: {stores: memory://a, ttl: 50s}\n"); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	if left := old.Remaining(); left > 20*time.Second {
		t.Errorf("the old lease has %v left", left)
	}
	if left := must(reports.Acquire(t.Context(), "new")).Remaining(); left < 40*time.Second {
		t.Errorf("a new lease has %v left, want nearly 50s", left)
	}
	for text, field := range map[string]string{
		"reports: {stores: memory://b, ttl: 30s}":                 "stores",
		"reports: {stores: memory://a, max_ttl: 2m}":              "max_ttl",
		"reports: {stores: memory://a}\nother: memory://b":        "resources",
		"reports: {stores: memory://a, ttl: 3h}":                  "TTL",
		"reports: {stores: memory://a, strategy: unanimous}":      "strategy",
		"reports: {stores: memory://a, ttl: 30s, shared: true}\n": "shared",
		"reports: {stores: memory://a, in_flight: 7}":             "in_flight",
	} {
		if err := change(text); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: %v, want an error that names %s", text, err, field)
		}
	}
	if left := must(reports.Acquire(t.Context(), "newer")).Remaining(); left < 40*time.Second {
		t.Errorf("after rejected reloads, a lease has %v left, want nearly 50s", left)
	}
}

// A setting removed from the file reverts to its default.
func TestReloadResetsRemovedSettings(t *testing.T) {
	path := write(t, "locks.yaml", "reports: {stores: memory://a, ttl: 5s, wait: 100ms, fail_on_outage: true, no_renew: true, order: in-order, max_hold: 1s}\n")
	set := load(t, path)
	reports := resource(t, set, "reports")
	if err := os.WriteFile(path, []byte("reports: memory://a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := set.Reload(nil); err != nil {
		t.Fatal(err)
	}
	lease := must(reports.Acquire(t.Context(), "k"))
	if left := lease.Remaining(); left < 10*time.Second {
		t.Errorf("a lease has %v left, want nearly 15s", left)
	}
	time.AfterFunc(500*time.Millisecond, func() { _ = lease.Release(context.Background()) })
	if _, err := reports.Acquire(t.Context(), "k"); err != nil { // waits for longer than 100ms
		t.Error(err)
	}
}

func TestReloadAppliesToAllLockingMethods(t *testing.T) {
	set := load(t, write(t, "locks.yaml", "stores: memory://a\n"), "QUORUM_LABEL=before")
	r := resource(t, set, config.Default)
	slots, err := r.Slots("slots", 1)
	if err = errors.Join(err, set.Reload([]string{"QUORUM_LABEL=after"})); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	check := func(key string, err error) {
		t.Helper()
		label, failed := r.Leader(t.Context(), key)
		if err = errors.Join(err, failed); err != nil || !strings.HasPrefix(label, "after") {
			t.Errorf("%s is held by %q (%v), want the reloaded label", key, label, err)
		}
	}
	_, err = r.Locker.Acquire(ctx, "embedded") // as middleware does
	check("embedded", err)
	_, err = r.AcquireAll(ctx, []string{"first", "second"})
	check("second", err)
	_, err = r.Force(ctx, "force")
	check("force", err)
	_, err = slots.Acquire(ctx)
	check("slots#1", err)
	if err := r.Once(ctx, "once", "1", func(context.Context, *quorum.Lease) error { check("once", nil); return nil }); err != nil {
		t.Error(err)
	}
	_ = r.Elect(ctx, "elect", func(context.Context, *quorum.Lease) error { check("elect", nil); stop(); return nil })
}

func TestTTLAboveMaxTTLIsExplained(t *testing.T) {
	_, err := config.Load(t.Context(), write(t, "locks.yaml", "stores: memory://a\nttl: 24h\n"), nil, memstore.Opener())
	for _, want := range []string{"renewed automatically", "max_hold", "max_ttl", "Once", "quarantine", "line 2"} {
		if !errors.Is(err, quorum.ErrInvalidTTL) || !strings.Contains(err.Error(), want) {
			t.Errorf("Load = %v, want ErrInvalidTTL that mentions %q", err, want)
		}
	}
}

func TestResourceKeepsItsLoggerAcrossReloads(t *testing.T) {
	set := load(t, write(t, "locks.yaml", "stores: memory://a\n"))
	r := resource(t, set, config.Default)
	path := write(t, "locks.log", "")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	log := quorum.Log(slog.New(slog.NewJSONHandler(file, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for _, invalid := range []quorum.Option{quorum.MaxTTL(time.Hour), quorum.TTL(time.Hour), {}} {
		if r.Configure(log, invalid) == nil {
			t.Errorf("Configure accepted %v", invalid)
		}
	}
	if err := errors.Join(r.Configure(log), set.Reload(nil)); err != nil {
		t.Fatal(err)
	}
	must(r.Acquire(t.Context(), "k"))
	if err := set.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(path); strings.Count(string(text), `"lock acquired"`) != 1 {
		t.Errorf("want one acquisition in the log (%v):\n%s", err, text)
	}
}

// Each function returns only once both are canceled, and uses the Set while Close waits for it.
func TestCloseCancelsTheFunctionsOfAllResourcesBeforeWaiting(t *testing.T) {
	set := load(t, write(t, "quorum.yaml", "a: memory://a\nb: memory://b\n"))
	var started, canceled, all sync.WaitGroup
	started.Add(2)
	canceled.Add(2)
	for _, name := range []string{"a", "b"} {
		r := resource(t, set, name)
		all.Go(func() {
			_ = r.Do(t.Context(), "k", func(ctx context.Context, _ *quorum.Lease) error {
				started.Done()
				<-ctx.Done()
				canceled.Done()
				canceled.Wait()
				if err := set.Reload(nil); !errors.Is(err, quorum.ErrClosed) {
					t.Errorf("Reload during Close = %v, want ErrClosed", err)
				}
				return nil
			})
		})
	}
	started.Wait()
	if err := set.Close(t.Context()); err != nil {
		t.Errorf("Close: %v", err)
	}
	all.Wait()
}
