package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/config"
)

func TestVariablesAreExpandedInFile(t *testing.T) {
	settings := "stores:\n- redis://:${PASSWORD}@${HOST:-redis}:6379\n- ${OTHERS}\n- redis://d?password=${PASSWORD}\nlabel: costs $5 ${WHO}\n"
	env := "# for containers\nexport PASSWORD='a/b @c' # secret\r\nWHO = \"us\"\nOTHERS=no\nHOST=\n"
	path := withDotenv(t, settings, env)
	s, _, err := config.Read(path, "default", []string{"OTHERS=redis://b redis://c"})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"redis://:a%2Fb%20%40c@redis:6379", "redis://b", "redis://c", "redis://d?password=a%2Fb%20%40c"}
	if got, err := s.Stores(); err != nil || !slices.Equal(got, want) {
		t.Errorf("stores %q, %v, want %q", got, err, want)
	}
	for _, one := range s.List() {
		if one.Name == "label" && one.Value != "costs $5 us" || strings.Contains(one.Value, "b%20") {
			t.Errorf("%s is %q", one.Name, one.Value)
		}
	}
	path = write(t, "locks.yaml", "ttl: 30s\nstores: redis://:${PASSWORD}@a\n")
	if s, _, err = config.Read(path, "default", nil); err != nil {
		t.Fatal(err) // the password is not needed when the stores are overridden
	}
	if _, err := s.Stores(); err == nil || !strings.Contains(err.Error(), `line 2: resource "default": stores: variable PASSWORD is not set`) {
		t.Errorf("got %v, want an error about the unset variable", err)
	}
}
