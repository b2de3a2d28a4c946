package status

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/test/printed"
	"github.com/quorumlock/quorum/internal/test/slowlist"
)

func sessionOf(s *slowlist.Set) *session.Session {
	found := &storeset.Set{DSNs: make([]string, len(s.Stores))}
	set := &session.StoreSet{Set: found, Store: s.Combined, Locker: s.Locker, MaxTTL: time.Hour, Strategy: quorum.Consensus()}
	return &session.Session{Locker: s.Locker, Set: set, Store: s.Combined}
}

// runStatus returns the exit code and the output of quorum status.
func runStatus(t *testing.T, set *slowlist.Set, query statusQuery) (int, string) {
	var out strings.Builder
	err := answerStatus(t.Context(), sessionOf(set), query, &out, &out)
	session.PrintError(&out, err)
	return exit.Code(err), out.String()
}

func TestStatusApprovesOnlyWhatItHasChecked(t *testing.T) {
	const approval, outage, fragile = "tolerates 1 more store failure", "too few stores are available", `the holder of "job" could lose the lock`
	spare := statusQuery{checksSpare: true, spare: 1}
	slow, denied := slowlist.Faults{EmptyPages: slowlist.Crowded}, slowlist.Faults{ListErr: fs.ErrPermission}
	isJob := func(key string) bool { return key == "job" }
	isFirstSlot := func(key string) bool { return key == "job#1" }
	for name, tc := range map[string]struct {
		size, others int // the numbers of stores, and of locks that are listed before "job"
		faults       []slowlist.Faults
		query        statusQuery
		code         int
		want         []string
		maxPages     int // for each store, unless it is 0
	}{
		"one store": {size: 1, query: spare, code: exit.Outage, want: []string{"--spare 1 cannot succeed", "0 of its 1 stores"}},
		"more spares than the strategy allows": {
			size: 3, query: statusQuery{checksSpare: true, spare: 2, key: "job"}, code: exit.Outage, want: []string{"--spare 2 cannot succeed", "1 of its 3 stores"}},
		"a sound lock behind unrelated keys": {size: 3, faults: slowlist.Thrice(slow), query: spare, want: []string{"1 lock is held", approval, "!at least", "!quorum: "}},
		"a fragile lock behind unrelated keys": {
			size: 3, faults: []slowlist.Faults{{EmptyPages: slowlist.Crowded, Lacks: "job"}, slow, slow}, query: spare, code: exit.Outage, want: []string{fragile, "!cannot succeed"}},
		"a fragile lock behind many locks": {
			size: 3, others: session.MaxCountedLocks + 200, faults: []slowlist.Faults{{Lacks: "job"}}, query: spare, code: exit.Outage, want: []string{fragile}},
		"a lock that a store cannot read": {size: 3, faults: []slowlist.Faults{{Down: isJob}}, query: spare, code: exit.Outage, want: []string{"!" + approval}},
		"an endless listing": {
			size: 3, faults: slowlist.Thrice(slowlist.Faults{EmptyPages: slowlist.Endless}), query: spare, code: exit.Outage,
			want: []string{"listing the keys of a, b, c timed out after 5m", "--spare 1 KEY", "redundancy unknown", "!" + outage}},
		"an endless listing as JSON": {
			size: 3, faults: slowlist.Thrice(slowlist.Faults{EmptyPages: slowlist.Endless}), query: statusQuery{checksSpare: true, spare: 1, asJSON: true}, code: exit.Outage,
			want: []string{`"given": true`, `"spare": 0`, `"held_complete": false`}},
		"no store may be listed": {
			size: 3, faults: slowlist.Thrice(denied), query: spare, code: exit.Outage, want: []string{"a, b, c: permission denied", "--spare 1 KEY", "!" + approval, "!" + outage}},
		"a store fails during the listing": {
			size: 3, faults: []slowlist.Faults{{EmptyPages: slowlist.Crowded, DownAtPage: slowlist.Crowded / 2}, slow, slow}, query: spare, code: exit.Outage, want: []string{"a  failed: connection refused"}},

		"one store may not be listed": {size: 3, faults: []slowlist.Faults{denied}, query: spare, want: []string{approval, "!quorum: "}},
		"one store is crowded":        {size: 3, faults: []slowlist.Faults{slow}, query: spare, want: []string{approval}, maxPages: slowlist.Crowded / 2},
		"one store of five is down":   {size: 5, faults: []slowlist.Faults{{Down: slowlist.AnyKey}}, query: spare, want: []string{approval, "!quorum: "}, maxPages: 1},
		"one store of five is hung":   {size: 5, faults: []slowlist.Faults{{Hung: slowlist.AnyKey}}, query: spare, want: []string{approval, "!quorum: "}, maxPages: 1},
		"the stores already lack a spare": {
			size: 3, faults: []slowlist.Faults{{Down: slowlist.AnyKey}, slow, slow}, query: spare, code: exit.Outage, want: []string{"stops locking"}, maxPages: slowlist.Crowded / 2},
		"no spare is required":       {size: 3, faults: slowlist.Thrice(slow), query: statusQuery{checksSpare: true}, maxPages: slowlist.Crowded / 2},
		"a key needs no listing":     {size: 3, faults: slowlist.Thrice(denied), query: statusQuery{key: "job", checksSpare: true, spare: 1}, want: []string{approval}},
		"the count times out":        {size: 3, faults: slowlist.Thrice(slow), want: []string{"cannot list locks: ", "timed out after 3s", "!" + outage}, maxPages: slowlist.Crowded / 2},
		"the count is not allowed":   {size: 3, faults: slowlist.Thrice(denied), want: []string{"permission denied", "!" + outage}},
		"the count during an outage": {size: 3, faults: []slowlist.Faults{{Down: slowlist.AnyKey}, {Down: slowlist.AnyKey}}, code: exit.Outage, want: []string{outage}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := slowlist.NewSet(t, tc.size)
				keys := []string{"job"}
				for i := range tc.others {
					keys = append(keys, fmt.Sprint("earlier", i))
				}
				set.Hold(keys...)
				set.Inject(tc.faults...)
				code, out := runStatus(t, set, tc.query)
				if code != tc.code {
					t.Errorf("exit code %d, want %d:\n%s", code, tc.code, out)
				}
				printed.Expect(t, out, tc.want...)
				for _, store := range set.Stores {
					if tc.maxPages > 0 && store.PagesRead > tc.maxPages {
						t.Errorf("store %s served %d pages, want at most %d", store.Name(), store.PagesRead, tc.maxPages)
					}
				}
			})
		})
	}
	t.Run("a key needs no listing", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			set := slowlist.NewSet(t, 3)
			if code, out := runStatus(t, set, statusQuery{key: "job"}); code != 0 || set.Stores[0].PagesRead > 0 {
				t.Errorf("exit code %d after %d pages:\n%s", code, set.Stores[0].PagesRead, out)
			}
		})
	})
	t.Run("a key whose slots cannot be read", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			set := slowlist.NewSet(t, 3)
			set.Inject(slowlist.Faults{Down: isFirstSlot}, slowlist.Faults{Down: isFirstSlot})
			code, out := runStatus(t, set, statusQuery{key: "job"})
			if code != exit.Outage {
				t.Errorf("exit code %d, want %d", code, exit.Outage)
			}
			printed.Expect(t, out, "job: unknown", "a: connection refused")
		})
	})
}
