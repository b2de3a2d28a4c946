package partition

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedMemberIsRecognized(t *testing.T) {
	recorded.Each(t, "recipes", func(t *testing.T, r recorded.Recording) {
		labels := map[string][]string{}
		for _, item := range r.Items {
			labels[item[0]] = append(labels[item[0]], item[1])
		}
		m := &member{group: "orders", list: digest([]string{"east", "west"}), id: "another"}
		if labels[Key(m.group, "east")] == nil {
			t.Errorf("the recorded member does not hold %q, but %v", Key(m.group, "east"), labels)
		}
		peers := m.peers(labels[m.membersKey()])
		if len(peers) != 1 {
			t.Errorf("found the members %v in %v, want one", peers, labels)
		}
		for id, owned := range peers {
			if id == "" || owned.Int64() != 0b11 {
				t.Errorf("member %q owns the partitions %b, want an ID and both partitions", id, owned)
			}
		}
	})
}
