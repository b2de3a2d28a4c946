package sim

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "update the expected outcomes in testdata")

// The section on failure modes in testdata/README.md must name every scenario, and no other. It may leave
// out those that are meant to fail.
func TestReadmeListsEveryScenario(t *testing.T) {
	text, err := os.ReadFile("testdata/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, chapter, _ := strings.Cut(string(text), "\n## Failure modes\n")
	chapter, _, _ = strings.Cut(chapter, "\n## ")
	var named []string
	for _, m := range regexp.MustCompile("`([a-z]+(-[a-z]+)+)`").FindAllStringSubmatch(chapter, -1) {
		named = append(named, m[1])
		if !slices.Contains(Scenarios(), m[1]) {
			t.Errorf("testdata/README.md mentions unknown scenario %s", m[1])
		}
	}
	for _, name := range Scenarios() {
		s, err := Named(name)
		if err != nil {
			t.Fatal(err)
		}
		if len(s.Breaks) == 0 && !slices.Contains(named, name) {
			t.Errorf("testdata/README.md does not mention scenario %s", name)
		}
	}
}

// Each scenario file has a script and, after four dashes, its expected outcome.
func TestScenarios(t *testing.T) {
	for _, name := range Scenarios() {
		t.Run(name, func(t *testing.T) {
			file := "testdata/" + name + ".txt"
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s, err := ParseScenario(string(text))
			if err != nil {
				t.Fatal(err)
			}
			r := s.Play()
			if again := s.Play(); again.Hash != r.Hash {
				t.Errorf("two runs have different hashes: %x and %x", r.Hash, again.Hash)
			}
			var broken []string
			for _, v := range r.Violations {
				if !slices.Contains(broken, v.Checker.String()) {
					broken = append(broken, v.Checker.String())
				}
			}
			if !slices.Equal(broken, s.Breaks) {
				t.Errorf("violated checkers = %q, want %q: %v", broken, s.Breaks, r.Violations)
			}
			input, want, ok := strings.Cut(string(text), "\n----\n")
			if !ok {
				t.Fatal("missing the ---- separator")
			}
			got := s.Tell(r)
			if *rewrite {
				if err := os.WriteFile(file, []byte(input+"\n----\n"+got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

// A scenario error names the line and the expected input.
func TestScenarioErrors(t *testing.T) {
	head := "stores 3\nclients A B\nuntil 5s\n"
	for text, want := range map[string]string{
		"until 5s":                                `missing a line such as "clients A B"`,
		"clients A":                               `missing a line such as "until 30s"`,
		head + "colour red":                       `line 4, "colour red": unknown setting "colour"`,
		head + "ttl soon":                         `"soon" is not a duration such as 10s`,
		head + "ttl 10s 20s":                      "expected one value, got 2",
		head + "stores 99":                        "not a number between 1 and 16",
		head + "at 1s A dances":                   "unknown action \"dances\"; use acquires, tries",
		head + "at 1s A":                          "missing action for client A",
		head + "at 1s C acquires":                 `"C" is neither a client nor a fault; valid faults are partition`,
		head + "at 1s for 2s partition A from x":  `"x" must be a client`,
		head + "at 1s for 2s partition A from h":  "there are only 3 stores",
		head + "at 1s for 2s hang":                "at least one store is required",
		head + "at soon A acquires":               `invalid duration "soon"`,
		head + "at 1s A acquires key 100":         "not between 0 and 99",
		head + "at 1s A acquires quickly":         `unknown word "quickly"`,
		head + "order by chance":                  "in order, first then rest, all at once, quorum at once",
		head + "mistake hope":                     "valid values are: no write-back",
		head + "late 200%":                        "not a percentage such as 5%",
		head + "clients b":                        "must start with an uppercase letter",
		head + "ttl 10s\nmax ttl 5s":              "TTL <= MaxTTL",
		head + "at 1s for 1s clock rate a by 9x%": "not a percentage",
	} {
		_, err := ParseScenario(text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want it to contain %q", text, err, want)
		}
	}
}

func TestReplacingTheOnlyStoreWithAnUnusedServerBreaksExclusion(t *testing.T) {
	for _, unused := range []bool{false, true} {
		s, err := Named("lone-spare")
		if err != nil {
			t.Fatal(err)
		}
		s.Config.ReplaceWithUnused = unused
		if found := s.Play().Violations; len(found) > 0 != unused {
			t.Errorf("unused replacement = %v: violations %v", unused, found)
		}
	}
}
