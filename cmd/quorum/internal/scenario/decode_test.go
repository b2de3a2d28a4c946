package scenario

import (
	"reflect"
	"regexp"
	"testing"
)

func TestEquivalentYAMLGivesTheSameScenario(t *testing.T) {
	const crashes = "faults: [{kind: crash, at: 1s, stores: [a]}, {kind: crash, at: 2s, stores: [a]}]"
	for text, plain := range map[string]string{
		`{"stores": 3, "seed": 7}`:                    "stores: 3\nseed: 7",
		"stores: 3.0\nseed: 0x10":                     "stores: 3\nseed: 16",
		"clients: [who?, b]":                          `clients: ["who\x3f", b]`,
		"title: on {user:1}":                          "title: 'on {user:1}'",
		"%YAML 1.2\n---\nstores: 3":                   "stores: 3",
		"---\nstores: 3\n---\n# end":                  "stores: 3",
		"\ufeffstores: 3\r\nkeys: 2\r\n":              "stores: 3\nkeys: 2",
		"\xff\xfek\x00e\x00y\x00s\x00:\x00 \x002\x00": "keys: 2",
		"stores: 3\nttl:\nworkload:\nseed:":           "stores: 3",
		"title: 2025\nclients: [1, true]":             "title: '2025'\nclients: ['1', 'true']",
		"ttl: &t 9s\nmax-ttl: *t":                     "ttl: 9s\nmax-ttl: 9s",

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

func TestSpellingsOfTheConfigurationAreAccepted(t *testing.T) {
	got, err := Parse([]byte("TTL: 9s\nmax_ttl: 20s\ncallLimit: 2s\nrenew_every: 1s\norder: first then rest\nstrategy: Unanimous\ndrift_rate: 0.02"))
	if err != nil {
		t.Fatal(err)
	}
	want, _ := Parse([]byte("ttl: 9s\nmax-ttl: 20s\ncall-limit: 2s\nrenew-every: 1s\norder: first-then-rest\nstrategy: unanimous\ndrift: 2%"))
	if !reflect.DeepEqual(got.config, want.config) {
		t.Errorf("got %+v, want %+v", got.config, want.config)
	}
}

func TestYAMLErrorsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"title: a\n---\nstores: 3": "^line 3: multiple YAML documents",
		"title: a: b":              "^line 1: mapping values are not allowed",
		"ttl: 3s\nstores: [a, b\nkeys: 2\nclients: 2":   "^line 3: .* starts on line 2",
		"ttl: 3s\ntitle: \"open\nkeys: 2\n":             "^line 4: .* starts on line 2",
		"# a\nttl: 3s\nnetwork:\n  loss: 1%\n late: 1%": "^line 5: did not find expected key",
		"ttl: 3s\nstores: *none\nkeys: 2":               "^line 2: unknown anchor 'none'",
		"ttl: 3s\nkeys: 2\nttl: 4s":                     `^line 3: .*"ttl" already defined at line 1`,
		"max-ttl: 3m\nmax_ttl: 4m":                      "^line 2: .* already defined at line 1",
		"- stores":                                      "^line 1: ",
		"network:\n  los: 1%":                           "^line 2: field los not found",
		"faults:\n- kind: crash\n  stores: a":           "^line 3: ",
		"ttl: [3s]":                                     "^line 1: ",
		"stores: many":                                  "^line 1: expected a number or a list of names",
		"keys: 2\nstores: [a, [b]]":                     "^line 2: ",
		"swarm: maybe":                                  "^line 1: .*maybe",
		"seed: -1":                                      "^line 1: .*-1",
		"keys: 2\n# \x1b":                               "^line 2: control characters",
		`clients: ["a\e[31m", b]`:                       "^line 1: control characters",
		"clients: [!!binary Gw==]":                      "^line 1: control characters",
		"keys: 2\n" + `script: "0s 0 acquire \a"`:       "^line 2: control characters",
	} {
		if _, err := Parse([]byte(text)); err == nil || !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("Parse(%q) = %v, want %s", text, err, want)
		}
	}
}
