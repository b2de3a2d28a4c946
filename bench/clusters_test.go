//go:build linux

package bench

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// clusters compares quorum with the locks of the client libraries on three-node clusters.
func clusters(b *testing.B, r *report) {
	out := newTable(nil, "Cluster", "Workload")
	out.head = append(out.head, "quorum (locks/s)", "Baseline (locks/s)", "Ratio", "Lowest ratio", "Highest ratio")
	for _, c := range []struct {
		backend
		start func(testing.TB) (addr string, baseline row)
	}{{etcdBackend, startEtcdCluster}, {consulBackend, startConsulCluster}} {
		b.Run(c.name, func(b *testing.B) {
			addr, baseline := c.start(b)
			c.backend.start = func(testing.TB, bool) string { return addr }
			ours, label := deploy(b, true, c.backend).row(), c.name
			runWorkloads(b, start(b, 0, 0), []row{ours, baseline}, func(workload string, t *setting) {
				ratios := t.ratios(ours.name, baseline.name, "rate")
				out.add(label, workload, whole(t.median(ours.name, "rate")), whole(t.median(baseline.name, "rate")),
					twoDecimals(quantile(ratios, 0.5)), twoDecimals(quantile(ratios, 0)), twoDecimals(quantile(ratios, 1)))
				label = ""
			}, oneClientWorkload, goroutinesWorkload, contendedWorkload(16))
		})
	}
	r.show("clusters", out)
}

func startEtcdCluster(tb testing.TB) (addr string, baseline row) {
	var addrs []string
	for _, n := range testserver.EtcdCluster(tb, 3, testserver.EtcdDefaultTimeouts, testserver.EtcdFlags("--unsafe-no-fsync=false")) {
		addrs = append(addrs, n.Addr)
	}
	return strings.Join(addrs, ","), etcdMutex(addrs...)
}

func startConsulCluster(tb testing.TB) (addr string, baseline row) {
	addr = testserver.ConsulAgent(tb, testserver.ConsulCluster(tb, 3)).Addr
	awaitConsulSessions(tb, addr)
	return addr, consulLock(addr)
}
