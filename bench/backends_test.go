//go:build linux

package bench

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// backend is a kind of server.
type backend struct {
	name   string
	dsn    string // a format for the address
	opener quorum.Opener
	// start starts a server. If manyClients is set, its connection limit is raised,
	// because all clients of a benchmark connect from one address.
	start func(tb testing.TB, manyClients bool) (addr string)
	// count reads the server's counters.
	count func(tb testing.TB, addr string) count
	// baselines are the locks that quorum is compared with. Ratios refer to the first.
	baselines  func(addr string) []row
	contenders int // clients that compete for one key
}

var redisBackend = backend{
	name: "Redis", dsn: "redis://%s", opener: redisstore.Opener(),
	start: func(tb testing.TB, _ bool) string { return testserver.Redis(tb).Addr },
}

// deployment is a quorum of running servers.
type deployment struct {
	addrs, dsns []string
	openers     []quorum.Opener
}

func deploy(tb testing.TB, manyClients bool, backends ...backend) deployment {
	var d deployment
	for i, k := range backends {
		addr := k.start(tb, manyClients)
		d.addrs, d.dsns = append(d.addrs, addr), append(d.dsns, fmt.Sprintf(k.dsn, addr))
		if i == 0 || k.name != backends[i-1].name {
			d.openers = append(d.openers, k.opener)
		}
	}
	return d
}

// locker returns a Locker with its own connections.
func (d deployment) locker(s *servers, options ...quorum.Option) *quorum.Locker {
	set, err := quorum.Open(s.tb.Context(), d.dsns, d.openers...)
	if err != nil {
		s.tb.Fatal(err)
	}
	return s.initializedLocker(set, options...)
}

// row allows slow calls, as the baselines do, so that a busy machine causes no retries.
func (d deployment) row() row {
	return row{name: byDefault.name, open: func(s *servers) locks { return locker{d.locker(s, quorum.CallLimit(3*time.Second))} }}
}

// workloads measures rows with one client, with 128 goroutines and under contention.
func workloads(b *testing.B, s *servers, rows []row, contenders int, report func(workload string, t *setting)) {
	run := func(workload string, measure func() *setting) {
		b.Run(workload, func(b *testing.B) {
			s.tb = b // closes the clients before the next workload
			report(workload, measure())
		})
	}
	run("one client", func() *setting { return s.uncontended(rows, 1, false, planned(45, 200*time.Millisecond)) })
	run("128 goroutines", func() *setting { return s.uncontended(rows, 128, false, planned(5, 600*time.Millisecond)) })
	run(fmt.Sprint(contenders, " clients on one key"), func() *setting { return s.contended(rows, contenders, planned(3, 2*time.Second)) })
}

// compare measures quorum and the baselines on one server.
func (k backend) compare(b *testing.B, r *report) {
	d, s := deploy(b, true, k), start(b, 0, 0)
	s.counters = func() count { return k.count(b, d.addrs[0]) }
	rows := append([]row{d.row()}, k.baselines(d.addrs[0])...)
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Ratio", "× " + rows[1].name + " rate", twoDecimals}, {"Spread", "± rate", percent},
		{"Requests", "commands", twoDecimals}, {"Durable writes", "writes", twoDecimals},
		{"Client CPU (µs)", "client CPU", whole}, {"Server CPU (µs)", "server CPU", whole}, {"Longest wait (ms)", "longest", millis},
	}, "Workload", "Lock")
	workloads(b, s, rows, k.contenders, out.addSetting)
	r.show(strings.ToLower(k.name), out)
}

// mixedQuorums measures quorums of three different kinds of server.
func mixedQuorums(b *testing.B, r *report) {
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Spread", "± rate", percent}, {"Median (ms)", "cycle", millis}, {"p99 (ms)", "cycle p99", millis},
	}, "Workload", "Quorum")
	for _, third := range []backend{postgresBackend, consulBackend} {
		b.Run(third.name, func(b *testing.B) {
			mixed := deploy(b, true, redisBackend, etcdBackend, third).row()
			mixed.name = "Redis + etcd + " + third.name
			workloads(b, start(b, 0, 0), []row{mixed}, 16, out.addSetting)
		})
	}
	r.show("mixed", out)
}

// exposition is a page of metrics in the Prometheus text format.
type exposition string

func scrape(tb testing.TB, url string) exposition {
	tb.Helper()
	client := http.Client{Timeout: 30 * time.Second}
	response, err := client.Get(url)
	if err != nil {
		tb.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		tb.Fatalf("GET %s: %s, %v", url, response.Status, err)
	}
	return exposition(text)
}

// sum adds up all series of a metric.
func (e exposition) sum(metric string) (n float64) {
	for line := range strings.Lines(string(e)) {
		if strings.HasPrefix(line, metric+" ") || strings.HasPrefix(line, metric+"{") {
			n += number(line[strings.LastIndexByte(line, ' ')+1:])
		}
	}
	return n
}

func (e exposition) cpu() time.Duration {
	return time.Duration(e.sum("process_cpu_seconds_total") * float64(time.Second))
}
