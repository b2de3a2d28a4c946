package locklog_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/sim/locklog"
)

func TestPageShowsTheFirstFindingOrTheLatestHolders(t *testing.T) {
	one := line(0, "lock acquired", 1, `,"holder":"billing (web-1 pid 7 started now)","left":6000000000`)
	for text, want := range map[string][]string{
		one: {"Most recent lock holders", "web-1/7", "No guarantee was broken"},
		one + line(1000, "lock acquired", 2, byB):                                     {"Inconclusive: the logs do not show"},
		one + line(1000, "lock acquired", 2, byB) + line(2000, "lock renewed", 1, ""): {"A guarantee was broken: exclusion", "two holders of k"},
		one + line(1000, "lock acquired", 2, byB) + line(2000, "lock lost", 1, `,"error":"quorum: lease on \"k\" with token 1 lost: forced by B"`): {
			"&#34;k&#34;: two holders", "web-1/7", "lost: forced"},
	} {
		var logs locklog.Logs
		if err := logs.Read("log", strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
		var page bytes.Buffer
		if err := logs.Page(&page, logs.Judge(0)); err != nil {
			t.Fatal(err)
		}
		for _, part := range want {
			if !strings.Contains(page.String(), part) {
				t.Errorf("the page does not contain %q", part)
			}
		}
	}
}
