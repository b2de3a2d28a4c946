package membership

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/engine/topology"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

func side(t *testing.T, names string, fingerprint uint64) Side {
	t.Helper()
	var members []topology.Member
	for _, name := range names {
		members = append(members, topology.Member{Name: string(name)})
	}
	set, err := topology.New(topology.Strategy{Stringer: &strings.Builder{}, Met: core.Majority(len(members)).Met}, members)
	if err != nil {
		t.Fatal(err)
	}
	return Side{set, fingerprint}
}

func TestWriteQuorumExcludesUnopenedNewSet(t *testing.T) {
	from, to, joint := side(t, "a", 1), side(t, "b", 2), side(t, "ab", 3)
	for name, tc := range map[string]struct {
		b    core.SetsResponse
		want bool
	}{
		"joined":  {core.SetsResponse{Responded: true, Sets: core.FingerprintsOf(3)}, false},
		"opened":  {core.SetsResponse{Responded: true, Sets: core.FingerprintsOf(3, 2)}, true},
		"unknown": {core.SetsResponse{}, true},
	} {
		q := WriteQuorum(from, to, joint.Set, []core.SetsResponse{{Responded: true}, tc.b})
		if old, got := q(core.Mask(0b01).Has), q(core.Mask(0b10).Has); !old || got != tc.want {
			t.Errorf("%s: old = %v, new = %v, want true and %v", name, old, got, tc.want)
		}
	}
}

func TestRenamedServerIsRejected(t *testing.T) {
	to, joint := side(t, "bc", 2).Set, side(t, "abc", 3).Set
	if err := CheckServers(to, joint, []string{"x", "", ""}); err != nil {
		t.Errorf("unknown servers: %v", err)
	}
	if err := CheckServers(to, joint, []string{"x", "y", "x"}); err == nil || !strings.Contains(err.Error(), "?name=a") {
		t.Errorf("CheckServers() = %v, want the advice to keep the name a", err)
	}
}
