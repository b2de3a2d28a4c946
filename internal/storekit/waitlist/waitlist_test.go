package waitlist

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

func waiter(id byte, turn, client string) Waiter {
	return Waiter{
		Owner: core.Owner{ID: core.ID{id}, Attempt: uint32(id)}, Mode: core.Shared, Ticket: int64(id) * 10,
		Keep: time.Minute, Claim: 100 * time.Millisecond, Beat: 3, Turn: turn, Client: client,
	}
}

func TestEncodingRoundTrips(t *testing.T) {
	all := List{waiter(1, Notified+"7", ""), waiter(2, "7", "ABC"), waiter(3, None, "")}
	text := all.String()
	read, err := Parse(text)
	if err != nil || len(read) != len(all) {
		t.Fatalf("Parse = %v, %v; want three waiters", read, err)
	}
	for i, w := range read {
		if !strings.Contains(text, w.text) {
			t.Errorf("line %q does not occur in %q", w.text, text)
		}
		if w.text = ""; w != all[i] {
			t.Errorf("read %+v, want %+v", w, all[i])
		}
	}
	if counter, told := read[1].Told(); !told || counter != 7 {
		t.Errorf("needs notification = %v with counter %d, want true and 7", told, counter)
	}
	for _, i := range []int{0, 2} {
		if _, told := read[i].Told(); told {
			t.Errorf("turn %q needs a notification, want none", read[i].Turn)
		}
	}
	if none, err := Parse(""); len(none) > 0 || err != nil || none.String() != "" {
		t.Errorf("Parse of an empty queue = %v, %v", none, err)
	}
	lines := strings.Split(text, "\n")
	for _, bad := range []string{
		"2\n" + lines[1], "1", "1\n", text + "\n", "1\n" + lines[1][1:], "1\n" + lines[1] + " a b",
		"1\n" + strings.Replace(lines[1], " 10 ", " x ", 1), "1\n" + strings.Replace(lines[1], " 10 ", " -10 ", 1),
	} {
		if _, err := Parse(bad); err == nil || strings.Contains(err.Error(), lines[1][:8]) {
			t.Errorf("Parse(%q) = %v, want an error without an owner ID", bad, err)
		}
	}
}

// Entries and turns expire according to how long this client has seen their lines unchanged.
func TestEntriesAgeFromFirstObservation(t *testing.T) {
	all := List{waiter(1, "7", ""), waiter(2, None, "")}
	var s Seen
	second := model.Time(time.Second.Microseconds())
	s.See("k", all.String(), 100*second)
	all[1].Beat++ // the waiter polled
	ages := s.See("k", all.String(), 130*second)
	read, _ := Parse(all.String())
	got := read.Entries(1000*second, ages)
	if want := 1000*second - 30*second; got[0].Until != want.Add(time.Minute) || got[0].Turn != want.Add(100*time.Millisecond) {
		t.Errorf("an old line's entry lasts until %d, its turn until %d", got[0].Until, got[0].Turn)
	}
	if got[1].Until != (1000*second).Add(time.Minute) || got[1].Turn != 0 {
		t.Errorf("a new line's entry lasts until %d, its turn until %d", got[1].Until, got[1].Turn)
	}
	line := func(s *Seen, i int, now model.Time) time.Duration { return s.Ages("k", now)[read[i].text] }
	if a, b := line(&s, 0, 140*second), line(&s, 1, 140*second); a != 40*time.Second || b != 10*time.Second {
		t.Errorf("ages %v and %v, want 40s and 10s", a, b)
	}
	if s.See("k", all.String(), 90*second); line(&s, 0, 91*second) != time.Second {
		t.Error("an entry's age was not reset after the clock moved backward")
	}
	if s.See("k", "", 92*second); s.Has("k") {
		t.Error("an empty queue is still tracked")
	}
}

func TestListIsUpdatedFromModelQueue(t *testing.T) {
	all := List{waiter(1, None, "x"), waiter(2, None, "y"), waiter(3, "5", "z")}
	req := &Request{Owner: core.Owner{ID: core.ID{4}, Attempt: 1}, Keep: time.Second, Client: "me"}
	name := model.KeyState{Known: true, Counter: 9}
	entry := func(id byte, turn model.Time) model.Entry {
		return model.Entry{Owner: core.Owner{ID: core.ID{id}, Attempt: uint32(id)}, Ticket: int64(id), Claim: time.Second, Turn: turn}
	}
	mine := entry(4, 1)
	mine.Owner = req.Owner
	name.Queue = []model.Entry{mine, entry(2, 1), entry(3, 0)}
	var got []string
	for _, w := range all.After(&model.Record{}, &name, req) {
		got = append(got, string('0'+rune(w.Owner.ID[0]))+w.Client+w.Turn)
	}
	if want := []string{"4me=9", "2y9", "3z-"}; !slices.Equal(got, want) {
		t.Errorf("After = %q, want %q", got, want)
	}
	name.Known = false
	if after := all.After(&model.Record{Step: 2}, &name, nil); after[1].Turn != "134217728" {
		t.Errorf("the turn of a key without a counter is %q, want the high-water mark", after[1].Turn)
	}
	if last := all.Last(core.ID{9}); last != 30 {
		t.Errorf("the last ticket is %d, want 30", last)
	}
	if last := all.Last(core.ID{2}); last != 0 {
		t.Errorf("Last for a queued owner = %d, want 0", last)
	}
}

// A waiter without a turn that polls again soon leaves its line unchanged.
func TestOnlyOldEntriesAreRewritten(t *testing.T) {
	before, _ := Parse(List{waiter(1, None, "")}.String())
	again := func(turn string, age time.Duration) bool {
		after := slices.Clone(before)
		after[0].Beat, after[0].Turn = after[0].Beat+1, turn
		after.Refresh(before, map[string]time.Duration{before[0].text: age})
		return after[0].Beat > before[0].Beat
	}
	if again(None, 14*time.Second) {
		t.Error("a 14 s old entry was rewritten although it lasts for a minute")
	}
	if !again(None, 15*time.Second) {
		t.Error("a 15 s old entry was not refreshed")
	}
	if !again(Notified+"7", 0) {
		t.Error("a new turn was not written")
	}
}

func TestSortOrdersByTicketAndID(t *testing.T) {
	all := List{waiter(3, None, ""), waiter(1, None, ""), waiter(2, None, "")}
	all[0].Ticket = 20
	all.Sort()
	if all[0].Owner.ID[0] != 1 || all[1].Owner.ID[0] != 2 || all[2].Owner.ID[0] != 3 {
		t.Errorf("Sort = %v, want the order of tickets and then of IDs", all)
	}
}
