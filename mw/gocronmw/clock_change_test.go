package gocronmw_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// In 2000, the clocks in Berlin go forward on 26 March and back on 29 October, both at 01:00 UTC. In New York,
// they go forward on 2 April at 07:00 UTC. All of these days are Sundays.
const berlin, newYork = "Europe/Berlin", "America/New_York"

func crontab(text string) gocron.JobDefinition { return gocron.CronJob(text, false) }

// wantRunsAt compares the runs with times in UTC.
func (f *fleet) wantRunsAt(want ...string) {
	f.t.Helper()
	var got []string
	for _, at := range f.runs {
		got = append(got, at.UTC().Format("15:04"))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the job ran at %v, want %v", got, want)
	}
}

func TestJobKeepsItsScheduleWhenTheClocksChange(t *testing.T) {
	halfPastTwo := gocron.NewAtTimes(gocron.NewAtTime(2, 30, 0))
	aroundTwo := gocron.NewAtTimes(gocron.NewAtTime(1, 30, 0), gocron.NewAtTime(2, 0, 0))
	for _, c := range []struct {
		name, zone string
		schedule   gocron.JobDefinition
		start, end string
		want       []string
	}{
		{"skipped time", berlin, crontab("30 2 * * *"), "03-25 13:00", "03-26 13:00", []string{"01:00"}},
		{"skipped time, started after midnight", berlin, crontab("30 2 * * *"), "03-26 00:00", "03-26 13:00", []string{"01:00"}},
		{"skipped time, twice a day", berlin, crontab("0 2,14 * * *"), "03-25 07:00", "03-26 13:00", []string{"13:00", "01:00", "12:00"}},
		{"skipped time with seconds", berlin, gocron.CronJob("15 30 2 * * *", true), "03-26 00:00", "03-26 13:00", []string{"01:00"}},
		{"skipped time in the crontab's zone", "UTC", crontab("CRON_TZ=America/New_York 30 2 * * *"), "04-02 06:00", "04-02 13:00", []string{"07:00"}},
		{"skipped time of a daily job", berlin, gocron.DailyJob(1, halfPastTwo), "03-26 00:45", "03-26 13:00", []string{"01:30"}},
		{"skipped time of a daily job in the west", newYork, gocron.DailyJob(1, aroundTwo), "04-02 06:15", "04-02 13:00", []string{"06:30", "07:00"}},
		{"skipped time of a weekly job", newYork, gocron.WeeklyJob(1, gocron.NewWeekdays(time.Sunday), halfPastTwo), "04-02 06:45", "04-02 13:00", []string{"07:30"}},
		{"skipped time of a monthly job", newYork, gocron.MonthlyJob(1, gocron.NewDaysOfTheMonth(2), halfPastTwo), "04-02 06:45", "04-02 13:00", []string{"07:30"}},
		{"repeated times", berlin, crontab("0,30 2 * * *"), "10-28 23:00", "10-29 13:00", []string{"00:00", "00:30"}},
		{"hourly job in a repeated hour", berlin, crontab("30 * * * *"), "10-29 00:00", "10-29 03:00", []string{"00:30", "01:30", "02:30"}},
		{"repeated hour of the scheduler's zone", berlin, crontab("CRON_TZ=UTC 30 0,1 * * *"), "10-29 00:00", "10-29 03:00", []string{"00:30", "01:30"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				f.passUntil(c.start)
				for range 2 {
					f.startIn(c.zone, c.schedule, f.job(time.Second))
				}
				f.passUntil(c.end)
				f.wantRunsAt(c.want...)
			})
		})
	}
}

func TestImmediateStartDoesNotRepeatARunThatTheClocksMoved(t *testing.T) {
	for name, schedule := range map[string]gocron.JobDefinition{
		"crontab":      crontab("30 2 * * *"),
		"daily":        gocron.DailyJob(1, gocron.NewAtTimes(gocron.NewAtTime(2, 30, 0))),
		"merged times": gocron.DailyJob(1, gocron.NewAtTimes(gocron.NewAtTime(2, 30, 0), gocron.NewAtTime(3, 0, 0))),
	} {
		for zone, day := range map[string]string{berlin: "03-26", newYork: "04-02"} {
			t.Run(name+" in "+zone, func(t *testing.T) {
				inFleet(t, func(t *testing.T, f *fleet) {
					f.passUntil(day + " 00:00")
					f.startIn(zone, schedule, f.job(time.Second))
					f.passUntil(day + " 12:00")
					f.wantCompleted(1)
					f.startIn(zone, schedule, f.job(time.Second), gocron.WithStartAt(gocron.WithStartImmediately()))
					synctest.Sleep(time.Minute)
					f.wantCompleted(1)
				})
			})
		}
	}
}

func TestCrontabUsesTheSchedulersZoneAfterAStartTimeInAnother(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.passUntil("01-02 00:00")
		f.startIn(berlin, crontab("0 3 * * *"), f.job(time.Second), gocron.WithStartAt(gocron.WithStartDateTimePast(time.Now().UTC().Add(-time.Hour))))
		f.passUntil("01-02 12:00")
		f.wantRunsAt("02:00")
	})
}

func TestOptionsCanOmitASkippedTimeWithoutRepeatingAnother(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		start := func() (stop func()) {
			return f.startIn(berlin, crontab("30 2 * * *"), f.job(time.Second),
				gocron.WithCronImplementation(gocron.NewDefaultCron(false)), gocron.WithDaylightSavingsTimePolicy(gocron.DaylightSavingsTimeSkip))
		}
		f.passUntil("03-25 13:00")
		stop := start()
		f.passUntil("03-26 13:00")
		stop()
		for _, when := range []string{"10-28 12:00", "10-29 01:00"} {
			f.passUntil(when)
			start()
		}
		f.passUntil("10-29 12:00")
		f.wantRunsAt("00:30")
	})
}
