package core_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/core"
)

// membersOf parses one word for each store: the sets that it serves (Old, Joint, New, or X for any
// other), "-" for none, or "?" for no response. A final "r" means that it has the record.
func membersOf(text string) (members []core.Member) {
	for word := range strings.FieldsSeq(text) {
		var sets []uint64
		for _, letter := range word {
			if set, ok := map[rune]uint64{'O': from, 'J': joint, 'N': to, 'X': 0xd}[letter]; ok {
				sets = append(sets, set)
			}
		}
		members = append(members, core.Member{Responded: word != "?", Sets: core.SetsOf(sets...), Retired: strings.HasSuffix(word, "r")})
	}
	return members
}

func TestLocate(t *testing.T) {
	cfg := transition{old: 0b000111, new: 0b111000, oldNeed: 2, newNeed: 2}.config(core.ChangeNone, 0)
	served := func(p core.Position) core.Location {
		return core.Location{Position: p, Status: core.StatusServed, Settled: true}
	}
	unknown := func(p core.Position) core.Location { return core.Location{Position: p, Status: core.StatusUnknown} }
	mismatch := func(p core.Position) core.Location {
		return core.Location{Position: p, Status: core.StatusMismatch, Settled: true}
	}
	done := core.Location{Position: core.PositionNew, Status: core.StatusServed, Settled: true, Done: true}
	for _, c := range []struct {
		name    string
		current uint64
		stores  string
		want    core.Location
	}{
		{"unrelated set", 0xd, "N N N Nr Nr Nr", core.Location{Status: core.StatusUnrelated}},
		{"not begun", from, "O O ? ? ? ?", served(core.PositionOld)},
		{"unused stores", from, "- - - - - -", unknown(core.PositionOld)},
		{"added stores prepared", from, "O O O J J J", served(core.PositionOld)},
		{"joining", from, "OJ OJ ? J J ?", served(core.PositionBridge)},
		{"joining without the added stores", joint, "OJ OJ OJ ? ? J", core.Location{Position: core.PositionOld, Status: core.StatusServed}},
		{"joined", from, "J J OJ J J J", served(core.PositionJoint)},
		{"joined after data loss", from, "J J J - - J", served(core.PositionJoint)},
		{"joined without the added stores", from, "J J J ? ? ?", unknown(core.PositionOld)},
		{"old set after data loss", joint, "J J J O O J", unknown(core.PositionJoint)},
		{"old stores empty after an abandon", from, "- - - J J J", unknown(core.PositionOld)},
		{"one store opened", joint, "J J J JN J J", served(core.PositionJoint)},
		{"opened", from, "? ? ? JN JN ?", served(core.PositionNew)},
		{"done", joint, "N N ? N N ?", done},
		{"done without the old stores", from, "? ? ? Nr N ?", done},
		{"done, and the next change begun", joint, "? ? ? NXr NXr NXr", done},
		{"new stores used too early", from, "? ? ? N N N", unknown(core.PositionOld)},
		{"record without a quorum", joint, "? ? ? Nr ? ?", unknown(core.PositionJoint)},
		{"both sets in use", from, "O O O N N N", mismatch(core.PositionOld)},
		{"old stores used again after the change", from, "O O O Nr Nr N", done},
		{"abandoned", joint, "O O J O O O", served(core.PositionOld)},
		{"abandoned, and another change begun", joint, "OX OX O ? ? ?", served(core.PositionOld)},
		{"another change joined", from, "X X X X X ?", mismatch(core.PositionOld)},
		{"new set is never left", to, "O O O ? ? ?", served(core.PositionNew)},
	} {
		if got := core.Locate(cfg, c.current, membersOf(c.stores)); got != c.want {
			t.Errorf("%s: Locate(%q) = %+v, want %+v", c.name, c.stores, got, c.want)
		}
	}
}
