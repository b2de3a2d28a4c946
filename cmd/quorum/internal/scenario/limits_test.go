package scenario

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestOverlyComplexFilesAreRejected(t *testing.T) {
	aliases := "stores:\n- &a0 x\n"
	for i := range 10 {
		aliases += fmt.Sprintf("- &a%d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	for name, text := range map[string]string{
		"aliases":             aliases,
		"recursive alias":     "stores: &a [*a, *a]",
		"recursive merge":     "network: &a {<<: *a}",
		"aliases of a string": "text: &a " + strings.Repeat("x", 10_000) + "\nstores: [" + strings.Repeat("*a, ", 1000) + "]",
		"repeated key":        strings.Repeat("a: 1\n", 10_000),
		"long list":           "stores: [" + strings.Repeat("a,", maxNodes) + "]",
	} {
		if _, err := Parse([]byte(text)); !errors.Is(err, errTooComplex) {
			t.Errorf("%s: got %.200v, want errTooComplex", name, err)
		}
	}
}

func TestDeepNestingAndLongNamesGetShortErrors(t *testing.T) {
	for name, text := range map[string]string{
		"brackets":          "stores: " + strings.Repeat("[", 100_000) + strings.Repeat("]", 100_000),
		"braces":            "stores: " + strings.Repeat("{a: ", 1000),
		"block sequences":   "stores:\n" + strings.Repeat("- ", 5000) + "a",
		"long field name":   strings.Repeat("x", 10_000) + ": [a, b]",
		"long explicit key": "? " + strings.Repeat("x", 10_000) + " # comment\n: [a, b]",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), "line ") || len(err.Error()) > 200 {
			t.Errorf("%s: got %.300v, want a short error with a line number", name, err)
		}
	}
}

func TestAliasesAreAllowed(t *testing.T) {
	f, err := Parse([]byte("stores: &names [a, b, c, d]\nclients: *names\n"))
	if err != nil || f.Config(false).Clients != 4 {
		t.Errorf("Parse = %+v, %v, want four clients", f, err)
	}
}
