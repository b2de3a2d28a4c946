package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/config"
)

func TestErrorsIncludeLineNumbers(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"a.yaml", "stores: memory://a\n\ntll: 3s\n", `line 3: unknown setting "tll"`},
		{"a.yaml", "reports:\n  stores: memory://a\n  tll: 3s\n", `line 3: resource "reports" has an unknown setting "tll"`},
		{"a.yaml", "stores: memory://a\nttl: soon\n", `line 2: resource "default": ttl: expected a duration with a unit, such as "30s" (ms, s, m or h, in lowercase and without a space), got "soon"`},
		{"a.yaml", "stores: memory://a\nttl: 30\n", `line 2: resource "default": ttl: expected a duration with a unit`},
		{"a.yaml", "default: {stores: memory://a}\nttl: 3s\n", `line 2: move ttl into the "default" resource`},
		{"a.yaml", "reports: {stores: memory://a, max_ttl: 2m,\n  max-ttl: 3m}\n", `line 1: resource "reports": max_ttl is also set in`},
		{"a.yaml", "TTL: 5s\nttl: 7s\n", `line 2: resource "default": ttl is also set in`},
		{"a.yaml", "ttl: 5s\nttl: 7s\n", `duplicate key ttl on lines 1 and 2`},
		{"a.yaml", "stores: memory://a\n---\nttl: 7s\n", `multiple YAML documents`},
		{"a.yaml", "stores: memory://a\n---\n---\nttl: 7s\n", `separator before line 4`},
		{"a.yaml", "stores: memory://a\r# caf\xe9\r", `line 2: the text is not valid UTF-8`},
		{"a.json", "{\n\"stores\": \"memory://z\xfcrich\"}", `line 2: the text is not valid UTF-8`},
		{"a.yaml", "\xff\xfet\x00t\x00l\x00", `line 1: the text is not valid UTF-8; save the file as UTF-8`},
		{"a.toml", "\nstores = 'memory://z\xfcrich'", `line 2: the text is not valid UTF-8`},
		{"a.yaml", "stores: memory://a\nlabel: ${A:-${B:-c}}\n", `line 2: resource "default": label: a default cannot contain a variable`},
		{"a.yaml", "stores: memory://a\norder:\n", `line 2: resource "default": order: expected`},
		{"a.yaml", "- memory://a\n", `under the key "stores"`},
		{"a.json", "{\n\"stores\": \"memory://a\",\n\"tll\": \"3s\"\n}", `line 3: unknown setting "tll"`},
		{"a.json", "{\n\t\"ttl\": \"3s\",\n\t\"ttl\": \"5s\"\n}", `duplicate key ttl on lines 2 and 3`},
		{"a.json", "[\"memory://a\"]", `"stores": ...`},
		{"a.toml", "stores = 'memory://a'\n\n[reports]\ntll = '3s'\n", `line 4: resource "reports" has an unknown setting "tll"`},
	} {
		_, _, err := config.Read(write(t, c.name, c.text), "default", nil)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s\n%s: %v, want %q", c.name, c.text, err, c.want)
		}
	}
}

// Settings are accepted in different encodings and spellings.
func TestAlternativeEncodingsAndSpellingsAreAccepted(t *testing.T) {
	const plain = "stores: [memory://a, memory://b]\nmax_ttl: 2m\nwait: 5s\norder: all at once\nfail_on_outage: true\n"
	want := settingsOf(t, write(t, "locks.yaml", plain), "default")
	for name, text := range map[string]string{
		"byte order mark": "\ufeff" + plain, "Windows": strings.ReplaceAll(plain, "\n", "\r\n"),
		"version directive": "# locks\n%YAML 1.2\n---\n" + plain + "...\n", "closing separator": "---\n" + plain + "---\n# end\n",
		"concatenated files":   "\ufeff# locks\n\ufeff" + plain,
		"other spelling":       "Stores:\n- 'memory://a '\n- \"memory://b\"\nmax-ttl: 2m\nWAIT: 5s\norder: All-at-once\nfailOnOutage: yes\n",
		"non-breaking spaces":  strings.ReplaceAll(plain, ": ", ":\u00a0"),
		"stores as one string": "stores: memory://a, memory://b\nMax_TTL: 120s\nwait: 5000ms\norder: ALL_AT_ONCE\nfail on outage: on\n",
	} {
		if got := settingsOf(t, write(t, "locks.yaml", text), "default"); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}
