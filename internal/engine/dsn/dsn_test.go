package dsn

import (
	"slices"
	"strings"
	"testing"
)

// FuzzDSN checks that errors never reveal a DSN's password.
func FuzzDSN(f *testing.F) {
	for _, dsn := range []string{
		"redis://u:secret@h:6379/0?name=a", "etcd://a:1,b:2", "postgres://u:secret@h/db?sslmode=disable", "file:/var/lib/locks", "memory:",
		`"redis://h"`, "redis://h:secret", "redis:/u:secret@h", "//", "h:1,h:2", "redis://u:sec%ret@h", "redis://[::1", "a:#0://",
	} {
		f.Add(dsn)
	}
	const secret = "Xq7" // does not occur in the corpus
	f.Fuzz(func(t *testing.T, text string) {
		for _, dsn := range Split(text) {
			_, _ = Parse(dsn)
			_ = Mask(dsn)
		}
		scheme, rest, found := strings.Cut(text, "://")
		if !found || strings.ContainsAny(text, "@") || strings.Contains(text, secret) {
			return
		}
		if _, err := Parse(scheme + "://user:" + secret + "@" + rest); err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the password is in %q", err)
		}
	})
}

func TestSplitKeepsCommasWithinADSN(t *testing.T) {
	want := []string{"etcd://a:1,b:2", "redis://c", "file:/d"}
	if got := Split("\ufeffetcd://a:1,b:2,redis://c\n'file:/d'"); !slices.Equal(got, want) {
		t.Errorf("Split = %q, want %q", got, want)
	}
}
