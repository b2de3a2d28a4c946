package view

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestGroupCountsPartitionsWithoutAnOwner(t *testing.T) {
	const (
		first  = "qxqupzGk.1a2bf6f5856FKJQYNUMAI."
		second = "qxqupzGk.1a2bf6f5857FKJQYNUMAI."
	)
	for name, tc := range map[string]struct {
		labels  []string // oldest first
		members int
		summary string
	}{
		"balanced":          {[]string{first + "Dw", second + "8A"}, 2, "8 with an owner, 0 without"},
		"last ones unowned": {[]string{first + "Dw", "qxqupzGk.."}, 2, "4 with an owner, 4 without"},
		"label changing":    {[]string{first + "_w", first + "AQ"}, 1, "1 with an owner, 7 without"},
		"member leaving":    {[]string{first + "Dw", "qxqupzGk..8A"}, 2, "8 with an owner, 0 without"},
		"no active member":  {[]string{"qxqupzGk..Dw"}, 1, "4 with an owner; the total is unknown"},
		"different lists":   {[]string{first + "Dw", "AAAAAAAA.1a2bf6f5857FKJQYNUMAJ.8A"}, 2, "different lists"},
		"other holder":      {[]string{first + "Dw", "an operator"}, 1, "4 with an owner, 4 without"},
	} {
		var holders []quorum.Holder
		for i, label := range tc.labels {
			holders = append(holders, quorum.Holder{Label: label + " (web-1 pid 7)", Since: time.Unix(int64(i), 0)})
		}
		if g := GroupOf(holders); len(g) != tc.members || !strings.Contains(g.Summary(), tc.summary) {
			t.Errorf("%s: %d members and %q, want %d and %q", name, len(g), g.Summary(), tc.members, tc.summary)
		}
	}
}
