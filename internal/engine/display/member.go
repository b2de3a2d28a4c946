package display

import (
	"encoding/base64"
	"fmt"
	"math/big"
	"math/bits"
	"regexp"
	"strings"
)

// Member is the content of the label with which package recipes/partition lists a member of a group.
type Member struct {
	List    string   // a digest of the member's list of partitions
	ID      string   // empty while the member is joining or leaving
	Total   int      // the length of the list; 0 without an ID
	Owned   *big.Int // bit i is set if the member owns partition i
	Process string   // see [Process]
}

// memberLabel matches "LIST.ID.OWNED (PROCESS)", where ID is empty or ends with "NUM" and the total in base32. It
// is strict because most messages lack the key, so only the form distinguishes these labels from others.
var memberLabel = regexp.MustCompile(`^([\w-]{8})\.([0-9a-f]{11}[A-Z2-7]{5}NUM([A-Z2-7]{2}))?\.([\w-]*) \((.*)\)$`)

// ParseMember decodes the label of a group member, and reports whether label is one.
func ParseMember(label string) (Member, bool) {
	found := memberLabel.FindStringSubmatch(label)
	if found == nil {
		return Member{}, false
	}
	owned, err := base64.RawURLEncoding.DecodeString(found[4])
	if err != nil {
		return Member{}, false
	}
	total := 0
	for _, digit := range found[3] {
		total = 32*total + strings.IndexRune("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", digit)
	}
	return Member{List: found[1], ID: found[2], Total: total, Owned: new(big.Int).SetBytes(owned), Process: found[5]}, true
}

// Count returns the number of partitions that the member owns.
func (m Member) Count() (n int) {
	for _, word := range m.Owned.Bits() {
		n += bits.OnesCount(uint(word))
	}
	return n
}

// State says whether the member gets a share of the partitions.
func (m Member) State() string {
	switch {
	case m.ID != "":
		return "active"
	case m.Count() > 0:
		return "leaving"
	}
	return "joining or leaving"
}

// Readable returns a label for people. It changes only the label of a group member.
func Readable(label string) string {
	m, ok := ParseMember(label)
	switch {
	case !ok:
		return label
	case m.Count() == 1:
		return Label("member with 1 partition", m.Process)
	}
	return Label(fmt.Sprintf("member with %d partitions", m.Count()), m.Process)
}
