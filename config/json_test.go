package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/config"
)

func TestJSONEscapesAndLayoutsAreAccepted(t *testing.T) {
	want := settingsOf(t, write(t, "locks.yaml", "stores: [memory://a]\nlabel: \"\U0001F600\"\n"), "default")
	for _, text := range []string{
		`{"stores":["memory:\/\/a"],"label":"\ud83d\ude00"}`,
		"\ufeff\r\n\t{\"stores\"\r\n:\t[\"memory://a\"], \"\\u006cabel\": \"\U0001F600\"}\r\n",
		`{"default": {"stores": "memory:\/\/a", "label": "\uD83D\uDE00"}}`,
	} {
		if got := settingsOf(t, write(t, "locks.json", text), "default"); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestJSONErrorsNameTheirLineAndNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		" \n":                                     "JSON needs an object",
		`{"drift_rate": 1e999}`:                   "numbers are in range",
		"{\"ttl\": \"3s\",\n}":                    "syntax error near line 2",
		"{\"ttl\": \"3s\" // secret\n}":           "no comments",
		"{\"stores\": [\"redis://:secret@h\"]\n":  "syntax error near line 1",
		"{\"stores\": \"redis://:secret@h,\n}":    "syntax error near line 1",
		`{'stores': 'redis://:secret@h'}`:         "straight double quotes",
		"{\"a\": {\n\"ttl\": 0,\n\"ttl\": 0}}":    "duplicate key a.ttl on lines 2 and 3",
		"{\"a\": \"\\/:\",\n\"b\": {\n\"x\": 0}}": `line 3: resource "b" has an unknown setting "x"`,
	} {
		_, _, err := config.Read(write(t, "locks.json", text), "default", nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
