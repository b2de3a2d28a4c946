//go:build linux

package main

import (
	"encoding/json"
	"testing"

	statuscmd "github.com/quorumlock/quorum/cmd/quorum/internal/cmd/status"
)

func TestListShowsSharedHoldersAndHonorsLimits(t *testing.T) {
	set := stores(t)
	run(t, set, "list").expect(0).output("no locks are held")
	hold(t, set, "report", "--shared", "--label", "one")
	hold(t, set, "report", "--shared", "--label", "two")
	hold(t, set, "other")
	run(t, set, "list").expect(0).output("2 readers", "other")
	run(t, set, "status", "report").expect(75).output("one", "two", "shared")
	run(t, set, "list", "--max", "1").expect(0).output("list truncated at --max 1")
	run(t, set, "list", "--wait", "1ns").expect(69).output("--wait")
	run(t, set, "list", "other").expect(64).output("quorum status KEY")
	var list statuscmd.ListJSON
	if err := json.Unmarshal([]byte(run(t, set, "list", "--json").expect(0).stdout.String()), &list); err != nil {
		t.Fatal(err)
	}
	if !list.Complete || len(list.Names) != 2 || list.Names[1].Key != "report" || len(list.Names[1].Holders) != 2 ||
		list.Names[1].Verdict != "held" || list.Names[1].Holders[0].LeftMS <= 0 || len(list.Names[1].Holders[0].Stores) != 1 {
		t.Errorf("got %+v", list)
	}
}
