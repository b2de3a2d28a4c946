package session

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
)

func TestHolderQuorumUsesConfiguredStrategy(t *testing.T) {
	for _, c := range []struct {
		strategy          quorum.Strategy
		enough, notEnough string
	}{
		{quorum.Consensus(), "abc", "de"},
		{quorum.AtLeast(4), "abcd", "abc"},
		{quorum.Zones(), "de", "abc"},
	} {
		var dsns []string
		for i, zone := range "xxxyz" {
			dsns = append(dsns, "file:"+t.TempDir()+"?name="+string(rune('a'+i))+"&domain="+string(zone))
		}
		store, err := storeset.OpenWith(t.Context(), quorum.AllowDomain(c.strategy, "x"), dsns, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		set := &StoreSet{Store: store, Strategy: c.strategy}
		for names, want := range map[string]bool{c.enough: true, c.notEnough: false} {
			if got := set.IsQuorum(func(name string) bool { return strings.Contains(names, name) }); got != want {
				t.Errorf("%v: the votes of %s: got %v, want %v", c.strategy, names, got, want)
			}
		}
	}
}
