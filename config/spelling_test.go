package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

func TestEverySettingCanBeSuggested(t *testing.T) {
	if !slices.Equal(machinestores.SettingNames, config.Fields()) {
		t.Errorf("machinestores.SettingNames = %q, want %q", machinestores.SettingNames, config.Fields())
	}
}

func TestKeysThatResembleASettingGetAWarning(t *testing.T) {
	const stores = "stores: memory://a\n"
	for _, c := range []struct{ text, resource, want string }{
		{stores + "new_store: memory://b", "default", `line 2: "new_store" is read as the name of a resource; did you mean "new_stores"?`},
		{stores + "New-Stroes: [memory://b]", "default", `did you mean "new_stores"?`},
		{stores + "new_store: ${UNSET}", "default", `did you mean "new_stores"?`},
		{stores + "new_store: memory://b\njobs: {}", "jobs", `did you mean "new_stores"?`},
		{stores + "max_tll: 0", "default", `did you mean "max_ttl"?`},
		{stores + "in_fligth: 5", "default", `did you mean "in_flight"?`},
		{"ttl: 5s\nstore: memory://a", "default", `did you mean "stores"?`},
		{"sotres: memory://a", "default", `did you mean "stores"?`},
		{"default: memory://a\nnew_stores: memory://b", "default", `did you mean "new_stores" in the "default" resource?`},
		{stores + "new_stores: memory://b", "default", ""},
		{stores + "orders: memory://b\nlabels: [memory://c]\nreports: memory://d", "default", ""},
		{stores + "scores: {stores: memory://b}", "default", ""},
		{stores + "scores: memory://b", "scores", ""},
	} {
		s, _, err := config.Read(write(t, "locks.yaml", c.text), c.resource, nil)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		if got := s.Warnings(); len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%s: warnings %q, want %q", c.text, got, c.want)
		}
	}
}

func TestErrorsSuggestASimilarSetting(t *testing.T) {
	for text, want := range map[string]string{
		"tll: 5s":                          `did you mean "ttl"?`,
		"jobs: {new_store: memory://b}":    `did you mean "new_stores"?`,
		"jobs: {something_else: whatever}": "valid settings are",
	} {
		if _, _, err := config.Read(write(t, "locks.yaml", text), "default", nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
