package config_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/stores/memstore"
)

// The stores reject a restarted client that has other names, another strategy or another MaxTTL.
func TestReloadSuggestsARestartOnlyIfItHelps(t *testing.T) {
	const stores, moved = "stores: memory://a?name=a memory://b\n", "stores: memory://b memory://new?name=a\n"
	path := write(t, "locks.yaml", stores)
	set, err := config.Load(t.Context(), path, nil, memstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())
	for text, helps := range map[string]bool{
		moved:                                     true,
		stores + "in_flight: 9":                   true,
		stores + "more: memory://c":               true,
		stores + "max_ttl: 30s":                   false,
		stores + "strategy: unanimous":            false,
		"stores: memory://a?name=a memory://c":    false,
		"stores: memory://a?name=a":               false,
		moved + "max_ttl: 30s":                    false,
		stores + "max_ttl: 30s\nin_flight: 9":     false,
		stores + "max_ttl: 30s\nmore: memory://c": false,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := set.Reload(nil)
		if !errors.Is(err, quorum.ErrInvalidOption) || strings.Contains(err.Error(), "a restart") != helps || strings.Contains(err.Error(), "membership change") == helps {
			t.Errorf("%q: Reload = %v; a restart helps: %t", text, err, helps)
		}
	}
}
