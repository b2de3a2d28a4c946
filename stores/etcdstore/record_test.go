package etcdstore

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

func TestHighWaterMarkFollowsClocks(t *testing.T) {
	period := model.Time(core.StepPeriod / time.Microsecond)
	at := func(step int64) model.Time { return model.Time(step) * period }
	const g = 1_000_000
	for name, tc := range map[string]struct {
		now   model.Time
		moved model.Time
		want  int64
	}{
		"same step":                        {at(g), at(g), g},
		"clock behind":                     {at(g - 1000), at(g), g},
		"next step":                        {at(g + 1), at(g), g + 1},
		"an hour ahead, just after a move": {at(g + 12), at(g + 12), g + 12},
		"maximum jump":                     {at(g + maxStepJump), at(g), g + maxStepJump},
		"further":                          {at(g + maxStepJump + 1), at(g), g + 1},
		"beyond the maximum jump, just after a move": {at(g + maxStepJump + 1), at(g + maxStepJump + 1), g},
	} {
		rec := model.Record{Standing: model.Voting, Step: g, Moved: tc.moved}
		if follow(&rec, tc.now); rec.Step != tc.want {
			t.Errorf("%s: step g%+d, want g%+d", name, rec.Step-g, tc.want-g)
		}
	}
	lost := model.Record{}
	if follow(&lost, at(g)); lost.Step != g {
		t.Errorf("a missing record starts at step %d, want the clock's step %d", lost.Step, g)
	}
}

// A client whose clock is years ahead advances the step no faster than real time, however many
// requests it makes.
func TestWrongClockDoesNotRaiseHighWaterMark(t *testing.T) {
	const g = 1_000_000
	rec := model.Record{Standing: model.Voting, Step: g, Serving: 1, Serves: [2]uint64{1}}
	name := model.KeyState{}
	far := model.Time((g + 1<<20) * int64(core.StepPeriod/time.Microsecond))
	for i := range uint32(1000) {
		apply(&rec, &name, core.Request{
			Verb: core.Acquire, Owner: core.Owner{Attempt: i + 1}, TTL: time.Second, MaxTTL: time.Second, Set: 1,
		}, far+model.Time(i))
	}
	if rec.Step > g+1 {
		t.Errorf("1,000 requests advanced the step by %d", rec.Step-g)
	}
	rec.Standing = model.Quarantined
	o := core.RaiseRequest{Quarantine: rec.Quarantine(), Alone: true}
	if a := apply(&rec, nil, core.Request{Verb: core.Raise, MaxTTL: time.Second, Set: 1, Raise: o}, far); a.Outcome != core.Granted {
		t.Fatalf("Raise = %+v, want granted", a)
	}
	if rec.Step > g+3 {
		t.Errorf("Raise with Alone advanced the step by %d", rec.Step-g)
	}
}

func TestStoredFormatsRoundTrip(t *testing.T) {
	rec := model.Record{
		Standing: model.Quarantined, Lost: true, Step: 7, Moved: 8, Base: 9, Serving: 2, Serves: [2]uint64{1, 1<<64 - 1},
	}
	if got, lease, err := parseRecord([]byte(formatRecord(&rec, 0x7fab))); got != rec || lease != 0x7fab || err != nil {
		t.Errorf("parseRecord = %+v, %x, %v", got, lease, err)
	}
	for _, label := range []string{"", " a  b ", "\"\n1 "} {
		vote := model.Vote{Owner: core.Owner{ID: core.ID{1, 255}, Attempt: 1<<32 - 1}, Token: 1 << 52, Since: 5, Label: label}
		if got, seconds, err := parseVote([]byte(formatVote(vote, 15))); got != vote || seconds != 15 || err != nil {
			t.Errorf("parseVote = %+v, %d, %v", got, seconds, err)
		}
	}
	for _, last := range []core.Previous{core.PreviousUnknown, core.PreviousReleased, core.PreviousExpired} {
		want := counter{token: 1 << 52, exclusive: last == core.PreviousReleased, last: last, held: last == core.PreviousExpired}
		if got, err := parseCounter([]byte(want.format())); got != want || err != nil {
			t.Errorf("parseCounter = %+v, %v", got, err)
		}
	}
	for _, wrong := range []string{"", "2 votes - 1 2 3 4 ", "1 votes", "1 sleeps - 1 2 3 4 ", "1 votes - 1 2 3 4 1,2,3", "x"} {
		if _, _, err := parseRecord([]byte(wrong)); err == nil {
			t.Errorf("parseRecord accepted %q", wrong)
		}
		if _, _, err := parseVote([]byte(wrong)); err == nil {
			t.Errorf("parseVote accepted %q", wrong)
		}
		if _, err := parseCounter([]byte(wrong)); err == nil {
			t.Errorf("parseCounter accepted %q", wrong)
		}
	}
}
