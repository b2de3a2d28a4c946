package period

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorum/internal/test/soak"
)

// vixieStarts returns the times in 2027 at which Vixie cron starts a line that selects no month or day
// of the month. The starts that make up for a skipped hour fall on the same instant, and count as one.
func vixieStarts(t *testing.T, line string, zone *time.Location) (starts []time.Time) {
	parsed, err := cron.ParseStandard(line)
	if err != nil {
		t.Fatal(err)
	}
	spec, fields := parsed.(*cron.SpecSchedule), strings.Fields(line)
	wildcard := fields[0][0] == '*' || fields[1][0] == '*'
	has := func(set uint64, n int64) bool { return set&(1<<n) != 0 }
	matches := func(minute int64) bool { // on the local clock, since a Thursday in 1970
		return has(spec.Minute, minute%60) && has(spec.Hour, minute/60%24) && has(spec.Dow, (minute/60/24+4)%7)
	}
	first, end := time.Date(2027, 1, 1, 0, 0, 0, 0, zone), time.Date(2028, 1, 1, 0, 0, 0, 0, zone)
	_, offset := first.Zone()
	unhandled := (first.Unix() + int64(offset)) / 60
	for now := first.Unix(); now < end.Unix(); now += 60 {
		if now%(15*60) == 0 {
			_, offset = time.Unix(now, 0).In(zone).Zone()
		}
		minute := (now + int64(offset)) / 60
		due := wildcard && matches(minute)
		for ; unhandled <= minute; unhandled++ {
			due = due || !wildcard && matches(unhandled)
		}
		if due {
			starts = append(starts, time.Unix(now, 0))
		}
	}
	return starts
}

// outcomes counts the starts of a replay by their result.
type outcomes struct{ ran, skipped, failed int }

// replay lets two machines make each start, with delays of up to a minute. It reports
// an occurrence that runs twice, and a silent skip for a tick that another occurrence has completed.
func replay(t *testing.T, once string, zone *time.Location, starts []time.Time) (o outcomes) {
	schedule, _, err := parseCron(once)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	completedBy := map[string]time.Time{}
	for _, occurrence := range starts {
		ranBefore := o.ran
		for range 2 {
			now := occurrence.Add(time.Duration(random.Int64N(int64(time.Minute)))).In(zone)
			tick, err := scheduledTick(schedule, now, true)
			by, completed := completedBy[tick.Name]
			switch {
			case errors.Is(err, ErrOffSchedule), completed && tick.Late != nil:
				o.failed++
			case err != nil:
				t.Fatal(err)
			case !completed:
				completedBy[tick.Name] = occurrence
				o.ran++
			case by.Equal(occurrence):
				o.skipped++
			default:
				t.Fatalf("%q: the start at %v is skipped silently, because the one for %v has completed tick %s", once, now, by.In(zone), tick.Name)
			}
		}
		if o.ran > ranBefore+1 {
			t.Fatalf("%q: the occurrence of %v ran twice", once, occurrence.In(zone))
		}
	}
	return o
}

func TestNoStartOfAYearIsLostSilentlyOrRunsTwice(t *testing.T) {
	soak.Long(t)
	t.Setenv("CRON_TZ", "")
	var zones []*time.Location
	for _, name := range []string{"UTC", "Europe/Berlin", "America/New_York"} {
		zones = append(zones, at(t, name, "2027-01-01T00:00:00Z").Location())
	}
	for _, c := range []struct {
		line, once  string // once defaults to line
		everyMinute bool
	}{
		{line: "30 2 * * *"},
		{line: "0 9-17 * * 1,5"},
		{line: "*/20 9-16 * * 1"},
		{line: "*/20 0-5 * * 0"},
		{line: "0 */2 * * 0"},
		{line: "0,20 1-3,22 * * 0,3"},
		{line: "0-9 9,10 * * 1", everyMinute: true},
		{line: "0,1,30 3,15 * * 1", once: "0 3 * * *"},
	} {
		once := cmp.Or(c.once, c.line)
		for i, scheduler := range zones {
			starts := vixieStarts(t, c.line, scheduler)
			for _, job := range []*time.Location{scheduler, zones[(i+1)%len(zones)]} {
				o := replay(t, once, job, starts)
				t.Logf("%q in %v, --once %q in %v: %+v", c.line, scheduler, once, job, o)
				agree := job == scheduler && once == c.line
				if agree && !c.everyMinute && o != (outcomes{ran: len(starts), skipped: len(starts)}) {
					t.Errorf("%q in %v: got %+v, want each of %d occurrences to run without an error", once, job, o, len(starts))
				}
			}
		}
	}
}
