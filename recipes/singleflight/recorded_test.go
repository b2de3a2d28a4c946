package singleflight

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/recorded"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestRecordedFlightsHoldTheSameKeys(t *testing.T) {
	group := &Group[string]{Name: "pages", Locks: storetest.NewLocker(t, memstore.New("a"))}
	recorded.Each(t, "recipes", func(t *testing.T, r recorded.Recording) {
		for form, key := range map[string]string{"#flight:": "home", "#flight-sha256:": strings.Repeat("long", 200)} {
			// Not every release accepts long keys.
			i := slices.IndexFunc(r.Items, func(item []string) bool { return strings.Contains(item[0], form) })
			if i >= 0 && r.Items[i][0] != group.lockKey(key) {
				t.Errorf("the recorded flight holds %q, but this one would lock %q", r.Items[i][0], group.lockKey(key))
			}
		}
	})
}
