package config_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// Every setting takes effect, whether it is given as a string or a typed value.
func TestAdvancedSettingsTakeEffect(t *testing.T) {
	set := load(t, write(t, "locks.yaml", "default: {stores: [' memory://a', \"'memory://b'\"], drift_rate: 0.5, no_renew: true}\n"),
		"QUORUM_MIN_BACKOFF=20ms", "QUORUM_MAX_BACKOFF=40ms", "QUORUM_EXPIRING=1s", "QUORUM_DRIFT_FIXED=1s")
	if unread := set.Unread(); len(unread) > 0 {
		t.Errorf("unread: %v", unread)
	}
	r := resource(t, set, "default")
	if left := must(r.TryAcquire(t.Context(), "k")).Remaining(); left > 7*time.Second {
		t.Errorf("%v left, want less than half of the 15s TTL with drift_rate 0.5", left)
	}
	if n := len(r.Store().Members()); n != 2 {
		t.Errorf("got %d stores, want 2", n)
	}
	lease := must(resource(t, load(t, write(t, "locks.yaml", "stores: memory://a\n"), "QUORUM_HEARTBEAT=1ms"), "default").TryAcquire(t.Context(), "k"))
	<-lease.Context().Done()
	if lost := (*quorum.LostError)(nil); !errors.As(lease.Err(), &lost) || lost.Reason != quorum.LostHeartbeat {
		t.Errorf("lease.Err() = %v, want a missed heartbeat", lease.Err())
	}
}

func TestMarginSettingFitsEveryTTL(t *testing.T) {
	r := resource(t, load(t, write(t, "locks.yaml", "stores: memory://a\nmargin: 5s\n")), "default")
	if left := must(r.TryAcquire(t.Context(), "default")).Remaining(); left > 10*time.Second {
		t.Errorf("%v left, want the TTL of 15s less the margin", left)
	}
	if left := must(r.TryAcquire(t.Context(), "short", quorum.TTL(4*time.Second))).Remaining(); left > 3*time.Second {
		t.Errorf("%v left, want about two thirds of the TTL of 4s", left)
	}
}

// The table in docs/reference/configuration.md must list every option and setting with its default.
func TestAllSettingsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	options, err := os.ReadFile("../options.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, option := range regexp.MustCompile(`(?m)^func ([A-Z]\w+)\(.*\) Option `).FindAllSubmatch(options, -1) {
		name := string(option[1])
		row := regexp.MustCompile("(?m)^\\|.*`" + name + "[`(].*").Find(page)
		inCode := name == "Observe" || name == "WithClock" || name == "WaitForever"
		if row == nil || !inCode && !regexp.MustCompile("^\\|[^|]*\\| `[a-z_]+`").Match(row) {
			t.Errorf("no table row documents %s and its setting: %q", name, row)
		}
	}
	s, _, err := config.Read(write(t, "locks.yaml", "default:\n"), "default", nil)
	if err != nil {
		t.Fatal(err)
	}
	defaults := map[string]string{}
	for _, one := range s.List() {
		defaults[one.Name] = one.Value
	}
	rows := map[string]string{} // the documented defaults
	for _, row := range regexp.MustCompile("(?m)^\\|.*?\\| (`[a-z_`, ]+`) \\| (.*?) \\|").FindAllStringSubmatch(string(page), -1) {
		values := strings.Split(strings.ReplaceAll(row[2], "`", ""), ", ")
		for i, name := range strings.Split(row[1], ", ") {
			rows[strings.Trim(name, "`")] = values[min(i, len(values)-1)]
		}
	}
	for _, name := range config.Fields() {
		want, ok := rows[name]
		if d, err := machinestores.ParseDuration(want); err == nil {
			want = d.String()
		}
		if got := defaults[name]; !ok || got != "" && got != want {
			t.Errorf("%s: the documented default is %q (found: %v), want %q", name, want, ok, got)
		}
	}
}
