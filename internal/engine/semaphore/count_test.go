package semaphore

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/topology"
)

// clients are named in the order of their arrival.
var clients = map[rune]Vote{
	'a': {Owner: "a", Label: "slots=2 (host a)", Since: time.Unix(1, 0), Left: 10 * time.Second},
	'b': {Owner: "b", Label: "slots=20 (host b)", Since: time.Unix(2, 0), Left: 10 * time.Second},
	'c': {Owner: "c", Label: "backup", Since: time.Unix(3, 0), Left: 10 * time.Second},
}

func after(d time.Duration) func() clock.Instant {
	return func() clock.Instant { return clock.Instant(0).Add(d) }
}

func votesOf(names string) (votes []Vote) {
	for _, name := range names {
		votes = append(votes, clients[name])
	}
	return votes
}

// view parses the voters in three stores, such as "ab,,?", where "?" is no response. "" is no inspection.
func view(t *testing.T, text string) *View {
	t.Helper()
	if text == "" {
		return nil
	}
	majority := topology.Strategy{Stringer: &strings.Builder{}, Met: core.Majority(3).Met}
	set, err := topology.New(majority, []topology.Member{{Name: "1"}, {Name: "2"}, {Name: "3"}})
	if err != nil {
		t.Fatal(err)
	}
	v := &View{Set: set}
	for store := range strings.SplitSeq(text, ",") {
		v.Stores = append(v.Stores, Store{Responded: store != "?", Votes: votesOf(strings.Trim(store, "?"))})
	}
	return v
}

func TestOwnerIsOmittedOnlyIfItCannotHoldTheCountLock(t *testing.T) {
	for name, tc := range map[string]struct {
		earlier, latest   string
		took              time.Duration
		holders, doubtful int
	}{
		"quorum":                         {latest: "b,b,", holders: 1},
		"possible quorum":                {latest: "b,?,", holders: 1},
		"minority once":                  {latest: "b,,", doubtful: 1},
		"same minority twice":            {earlier: "b,,", latest: "b,,", took: 4 * time.Second},
		"slow inspections":               {earlier: "b,,", latest: "b,,", took: 5 * time.Second, doubtful: 1},
		"moving vote":                    {earlier: "b,,", latest: ",b,", doubtful: 1},
		"only in the earlier inspection": {earlier: "b,b,", latest: ",,", doubtful: 1},
	} {
		o := view(t, tc.latest).Owners(view(t, tc.earlier), after(tc.took))
		if len(o.Holders) != tc.holders || len(o.Doubtful) != tc.doubtful {
			t.Errorf("%s: got %+v, want %d holders and %d doubtful", name, o, tc.holders, tc.doubtful)
		}
		if want := tc.holders+tc.doubtful == 0; o.Lacks(clients['b']) != want {
			t.Errorf("%s: Lacks = %v, want %v", name, !want, want)
		}
	}
}

func TestInspectionRepeatsWhileAnotherCountMayBeHidden(t *testing.T) {
	for name, tc := range map[string]struct {
		earlier, latest string
		conclusive      bool
	}{
		"all stores agree":     {"", "a,a,a", true},
		"a store is missing":   {"", "a,a,?", false},
		"a vote disagrees":     {"", "a,a,ab", false},
		"the caller gives way": {"", "b,b,?", true},
		"same quorum twice":    {"a,a,?", "a,a,?", true},
		"different quorums":    {"?,a,a", "a,a,?", false},
	} {
		earlier, latest := view(t, tc.earlier), view(t, tc.latest)
		if got := NewCount(2).Conclusive(latest.Owners(earlier, after(0)), latest, earlier); got != tc.conclusive {
			t.Errorf("%s: Conclusive = %v, want %v", name, got, tc.conclusive)
		}
	}
}

func TestOldestHolderDecidesTheCount(t *testing.T) {
	const advice = "; all clients of a key must use the same count"
	for holders, want := range map[string]string{
		"":   "",
		"ba": "",
		"cb": "slot count mismatch: this client uses 2, but host b uses 20" + advice,
		"c":  "slot count mismatch: this client uses 2, but backup uses a different number" + advice,
	} {
		if got := NewCount(2).Mismatch(votesOf(holders)); got != want {
			t.Errorf("holders %q: got %q, want %q", holders, got, want)
		}
	}
}

func TestHolderIsAsOldAsItsQuorum(t *testing.T) {
	v := view(t, "ab,ab,ab")
	v.Stores[0].Votes[0].Since = time.Unix(9, 0) // a's spare vote
	v.Stores[0].Votes[1].Since = time.Unix(0, 0) // b's first vote
	for owner, want := range map[string]int{"a": 0, "b": 1, "unseen": 2} {
		if got := v.Owners(nil, after(0)).OlderThan(owner); got != want {
			t.Errorf("%d holders are older than %s, want %d", got, owner, want)
		}
	}
}
