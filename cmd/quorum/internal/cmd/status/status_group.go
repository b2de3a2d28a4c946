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
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// showGroup prints the partition group whose members hold the key of status. If the key is only the name
// of a group, it prints the command to use. It prints nothing for any other key.
func showGroup(ctx context.Context, s *session.Session, w io.Writer, status *quorum.Status) error {
	name, isMembersKey := strings.CutSuffix(status.Key, view.MembersSuffix)
	if !isMembersKey && status.Verdict != quorum.VerdictFree {
		return nil
	}
	usage, _ := s.Lookup(ctx, name+view.MembersSuffix) // empty during an outage, which status reports, or if the key is too long
	group := view.GroupOf(usage.Holders)
	switch {
	case len(group) == 0:
		return nil
	case !isMembersKey:
		return layout.PrintLines(w, "a partition group has this name: see quorum status "+shell.Quote(name+view.MembersSuffix))
	}
	// Only the partitions' locks have the members' own labels. A member that the listing misses is shown by its host.
	list, err := s.ListQuickly(ctx)
	if err != nil {
		return err
	}
	return printGroup(w, group, view.MemberLabels(name, list.Listing))
}

// printGroup prints the table of members. labels has their own labels by process.
func printGroup(w io.Writer, group view.Group, labels map[string]string) error {
	var rows [][]string
	for _, m := range group {
		rows = append(rows, []string{view.ShortLabel(cmp.Or(labels[m.Process], m.Process)), fmt.Sprint(m.Count()), m.State()})
	}
	fmt.Fprintln(w)
	return cmp.Or(layout.Table(w, []string{"MEMBER", "PARTITIONS", "STATE"}, rows), layout.PrintLines(w, group.Summary()))
}
