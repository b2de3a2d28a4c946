package dsn

import "testing"

func TestMaskHidesSecrets(t *testing.T) {
	for dsn, want := range map[string]string{
		"redis://h:1/0":          "redis://h:1/0",
		"redis://u:secret@h":     "redis://u:xxxxx@h",
		"redis://h?token=secret": "redis://h?token=xxxxx",
		"consul://secret@h":      "consul://xxxxx@h",
		"redis://u:se#cret@h":    "redis://xxxxx",
		"secret":                 "xxxxx",
	} {
		if got := Mask(dsn); got != want {
			t.Errorf("Mask(%q) = %q, want %q", dsn, got, want)
		}
	}
}
