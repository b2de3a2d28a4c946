package status

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// showGroup prints the partition group whose members hold the key of status. It prints nothing for any other key.
func showGroup(ctx context.Context, s *session.Session, w io.Writer, status *quorum.Status) error {
	if !strings.HasSuffix(status.Key, view.MembersSuffix) {
		return nil
	}
	usage, _ := s.Lookup(ctx, status.Key) // empty during an outage, which status reports
	group := view.GroupOf(usage.Holders)
	if len(group) == 0 {
		return nil
	}
	var rows [][]string
	for _, m := range group {
		rows = append(rows, []string{view.ShortLabel(m.Process), fmt.Sprint(m.Count()), m.State()})
	}
	fmt.Fprintln(w)
	return cmp.Or(layout.Table(w, []string{"MEMBER", "PARTITIONS", "STATE"}, rows), layout.PrintLines(w, group.Summary()))
}
