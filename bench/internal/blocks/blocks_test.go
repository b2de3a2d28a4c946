package blocks

import "testing"

func TestReplaceChangesOnlyTheNamedBlock(t *testing.T) {
	const (
		begin = "<!-- bench: a -->\n"
		end   = "<!-- /bench -->\n"
		other = "<!-- bench: ab -->\nkept\n" + end
	)
	for name, c := range map[string]struct{ page, want string }{
		"between others": {other + begin + "old\n" + end + other, other + begin + "\nnew\n\n" + end + other},
		"absent":         {other, other},
		"unterminated":   {begin + "old\n", begin + "old\n"},
	} {
		if got := Replace(c.page, "a", "new\n"); got != c.want {
			t.Errorf("%s: Replace = %q, want %q", name, got, c.want)
		}
	}
}
