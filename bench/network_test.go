//go:build linux

package bench

import (
	"fmt"
	"testing"
)

// network compares quorum with the first baseline of each backend, behind a proxy that adds a delay.
func network(b *testing.B, r *report) {
	out := newTable([]column{
		{"Locks/s", "rate", whole}, {"Ratio", "ratio", twoDecimals}, {"Fairness", "fairness", twoDecimals},
		{"Round trip (ms)", "round trip", millis}, {"Handover (round trips)", "handover trips", twoDecimals}, holdColumn,
	}, "Server", "Workload", "Lock")
	ratio := &out.columns[1]
	roundTrip := start(b, 1, oneWayDelay).roundTrip()
	for _, k := range []backend{postgresBackend, etcdBackend, consulBackend} {
		b.Run(k.name, func(b *testing.B) {
			addr := proxy(b, k.start(b, true), oneWayDelay)
			k.start = func(testing.TB, bool) string { return addr }
			rows, label := []row{deploy(b, true, k).row(), k.baselines(addr)[0]}, k.name
			ratio.figure = fmt.Sprintf("× %s rate", rows[1].name)
			runWorkloads(b, start(b, 0, 0), rows, func(workload string, t *setting) {
				t.countRoundTrips(roundTrip)
				for _, lock := range rows {
					out.addRow(t, lock, label, workload)
					label, workload = "", ""
				}
			}, oneClientWorkload, contendedWorkload(2), contendedWorkload(16))
		})
	}
	r.show("network", out)
}
