package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/top"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// showGroup prints the partition group whose members hold the key of status. If the key is only the name
// of a group, it prints the command to use. It prints nothing for any other key.
func (s *session) showGroup(ctx context.Context, w io.Writer, status *quorum.Status) error {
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
		return printLines(w, "a partition group has this name: see quorum status "+quote(name+view.MembersSuffix))
	}
	var rows [][]string
	for _, m := range group {
		rows = append(rows, []string{view.ShortLabel(m.Process), fmt.Sprint(m.Count()), m.State()})
	}
	fmt.Fprintln(w)
	return cmp.Or(top.Table(w, []string{"MEMBER", "PARTITIONS", "STATE"}, rows), printLines(w, group.Summary()))
}
