//go:build linux || darwin

package sqlitestore

import (
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/model"
)

// Holders renew when notified of a change. If renewals counted as changes, readers would trigger
// each other's renewals forever.
func TestRenewalsDoNotWakeWatchers(t *testing.T) {
	votes := func(until ...model.Time) (all []model.Vote) {
		for i, u := range until {
			v := model.Vote{Until: u}
			v.Owner.ID[0] = byte(i)
			all = append(all, v)
		}
		return all
	}
	before := observation{version: 10, votes: votes(1, 1, 1)}
	for _, row := range []struct {
		now     observation
		changed bool
		why     string
	}{
		{observation{version: 13, votes: votes(2, 2, 2)}, false, "all votes renewed"},
		{observation{version: 12, votes: votes(1, 2, 1, 1)}, false, "one vote renewed and one added"},
		{observation{version: 11, votes: votes(1, 1, 1)}, false, "waiter added"},
		{observation{version: 12, votes: votes(1, 1, 1)}, true, "a vote may have been granted and released"},
		{observation{version: 11, votes: votes(1, 1)}, true, "one vote released"},
		{observation{version: 1, votes: votes(1, 1, 1)}, true, "row recreated"},
	} {
		if wakes := row.now.wakesSince(before); (len(wakes) > 0) != row.changed {
			t.Errorf("%s: %v", row.why, wakes)
		}
	}
}
