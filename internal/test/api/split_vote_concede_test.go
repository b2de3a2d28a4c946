package api_test

import "testing"

// The loser checks for a hidden outage at the second hung store, and must not keep the vote that the
// winner needs meanwhile.
func TestSplitVoteOfNewLockersHasAWinnerWhileTwoStoresHang(t *testing.T) {
	checkSplitVoteHasAWinner(t, 5, 2, 3)
}
