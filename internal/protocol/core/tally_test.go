package core

import "testing"

// TestTally shows how each state of a store counts in an attempt whose highest token so
// far is 5.
func TestTally(t *testing.T) {
	const a, b, c = Mask(1), Mask(2), Mask(4)
	extending := call{verb: Extend}
	for _, test := range []struct {
		name      string
		members   []member
		turnsOnly bool
		want      votes
	}{
		{"no store was queried", []member{{}, {}, {}}, false, votes{open: a | b | c, token: 5}},
		{"no further store will be queried", []member{{vote: pending}, {}, {}}, true, votes{open: a, token: 5}},
		{"a grant confirms its own token", []member{{vote: granted, token: 7}, {}, {}}, false,
			votes{usable: a, confirmed: a, open: b | c, token: 7}},
		{"a lower grant has to be raised", []member{{vote: granted, token: 7}, {vote: granted, token: 6}, {}}, false,
			votes{usable: a | b, confirmed: a, open: c, token: 7}},
		{"the token of a lost vote is retained", []member{{vote: granted, token: 4}, {vote: rejected, token: 5}, {vote: indeterminate}}, false,
			votes{usable: a, token: 5}},
		{"an abandoned call does not count", []member{{vote: givenUp}, {vote: pending}, {vote: rejected}}, false,
			votes{open: b, token: 5}},
		{"a raise is overdue", []member{{vote: granted, token: 6, callState: callOverdue, inFlight: &inFlight{call: extending}}, {vote: granted, token: 7}, {vote: rejected}}, false,
			votes{usable: b, confirmed: b, token: 7}},
		{"a duplicate server has no vote", []member{{vote: granted, token: 6}, {vote: rejected, outcome: Twin}, {vote: rejected}}, false,
			votes{usable: a, confirmed: a, twins: b, token: 6}},
	} {
		t.Run(test.name, func(t *testing.T) {
			for i := range test.members {
				if m := &test.members[i]; m.inFlight == nil {
					m.inFlight = &inFlight{}
				}
			}
			if got := tally(test.members, 5, test.turnsOnly); got != test.want {
				t.Errorf("tally:\n got %+v\nwant %+v", got, test.want)
			}
		})
	}
}

// TestClassify shows what a response says about a place in a store's queue.
func TestClassify(t *testing.T) {
	for _, test := range []struct {
		name          string
		wait          WaitKind
		outcome       Outcome
		queued, woken bool
		want          placeStatus
	}{
		{"behind others", WaitTake, Contended, true, false, placeBehind},
		{"first", WaitQueue, Ready, true, false, placeFirst},
		{"became first after the response was sent", WaitTake, Contended, true, true, placeWasFirst},
		{"the store keeps no entry", WaitTake, Contended, false, true, placeMissing},
		{"first, but with another ticket", WaitQueue, Ready, false, false, placeMissing},
		{"rejected without requesting a place", WaitNone, Contended, false, false, placeBehind},
		{"granted", WaitTake, Granted, false, false, placeNotNeeded},
		{"no response", WaitTake, Unknown, true, true, placeUnknown},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := classify(call{wait: test.wait}, Response{Outcome: test.outcome}, test.queued, test.woken); got != test.want {
				t.Errorf("got %d, want %d", got, test.want)
			}
		})
	}
}
