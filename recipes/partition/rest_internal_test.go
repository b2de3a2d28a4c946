package partition

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
)

func TestRestIsBoundedByGroupSizeAndFirstExpiry(t *testing.T) {
	for _, tc := range []struct {
		members    int
		left, want time.Duration // left is that of one listing
	}{
		{20, time.Minute, 0},
		{100, time.Minute, 4800 * time.Millisecond},
		{100, 2 * time.Second, 2 * time.Second},
		{1000, time.Minute, 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			listed := slices.Repeat([]quorum.Holder{{Left: time.Minute}}, tc.members)
			listed[1].Left = tc.left
			r := rest{quiet: quietRounds}
			r.extend(listed, 1)
			if got := time.Until(r.until); got != tc.want {
				t.Errorf("%d members, one with %v left: the rest lasts %v, want %v", tc.members, tc.left, got, tc.want)
			}
		})
	}
}
