package scenario

import (
	"reflect"
	"strings"
	"testing"
)

func TestEquivalentYAMLGivesTheSameScenario(t *testing.T) {
	const crashes = "faults: [{kind: crash, at: 1s, stores: [a]}, {kind: crash, at: 2s, stores: [a]}]"
	for text, plain := range map[string]string{
		`{"stores": "3", "seed": "7"}`:                 "stores: 3\nseed: 7",
		"stores: 3.0\nseed: 0x10":                      "stores: 3\nseed: 16",
		`{"link": "a\/b\\/", "title": "\ud83d\ude00"}`: `{link: a/b\/, title: 😀}`,
		"clients: [who?, b]":                           `clients: ["who\x3f", b]`,
		"faults: [{kind:crash,at:1s,stores:[a]}, {kind:crash, at:2s, stores: [a]}]": crashes,
		"title: on {user:1}": "title: 'on {user:1}'",
		"ttl: &a.b 9s\nmax-ttl: &größe 20s\nduration: *a.b": "ttl: 9s\nmax-ttl: 20s\nduration: 9s",
		"%YAML 1.2\n---\nstores: 3":                         "stores: 3",
		"---\nstores: 3\n---\n# end":                        "stores: 3",
		"# café \x1b\nstores: 3":                            "stores: 3",
		"stores: 3\nttl:\nworkload:\nseed:":                 "stores: 3",
		"title: 2025\nclients: [1, true]":                   "title: '2025'\nclients: ['1', 'true']",
		"ttl: &t 9s\nmax-ttl: *t":                           "ttl: 9s\nmax-ttl: 9s",

		"faults: [&f {kind: crash, at: 1s, stores: [a]}, {at: 2s, <<: *f}]":     crashes,
		"faults: [&f {kind: crash, at: 1s, stores: [a]}, {<<: [{at: 2s}, *f]}]": crashes,
	} {
		got, err := Parse([]byte(text))
		want, _ := Parse([]byte(plain))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Parse(%q) = %+v, %v, want %+v", text, got, err, want)
		}
	}
}

func TestYAMLErrorsNameTheLineAndField(t *testing.T) {
	for text, want := range map[string]string{
		"title: a\n---\nstores: 3": "line 3: multiple YAML documents",
		"title: a: b":              "line 1: mapping values are not allowed",
		"ttl: 3s\nstores: [a, b\nkeys: 2\nclients: 2":   "line 2: did not find expected ',' or ']'",
		"ttl: 3s\ntitle: \"open\nkeys: 2\n":             "line 2: found unexpected end of stream",
		"# a\nttl: 3s\nnetwork:\n  loss: 1%\n late: 1%": "line 5: did not find expected key",
		"ttl: 3s\nstores: *none\nkeys: 2":               "line 2: unknown anchor 'none'",
		"ttl: 3s\nkeys: 2\nttl: 4s":                     `line 3: field "ttl" is already defined on line 1`,
		"- stores":                                      "line 1: expected a mapping of fields",
		"'': 1":                                         `line 1: unknown field ""`,
		"network:\n  los: 1%":                           `line 2: network: unknown field "los"`,
		"faults:\n- kind: crash\n  stores: a":           "line 3: faults[0].stores: expected a list",
		"ttl: [3s]":                                     "line 1: ttl: expected a single value",
		"stores: many":                                  "line 1: stores: expected a number or a list of names",
		"swarm: maybe":                                  `line 1: swarm: "maybe" is neither true nor false`,
		"seed: -1":                                      `line 1: seed: "-1" is not a non-negative integer`,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want %s", text, err, want)
		}
	}
}
