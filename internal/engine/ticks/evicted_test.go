package ticks

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"
)

// job holds the two values of a key.
type job struct {
	history History
	evicted Evicted
}

// check does what Once does before it runs a tick.
func (j *job) check(tick string) Class {
	if j.history.Add(tick).Full() {
		j.evicted = j.evicted.BeforeAdd(j.history, tick)
	}
	return j.evicted.Classify(j.history, tick)
}

func day(i int) time.Time { return time.Date(2024, 1, 1+i, 0, 0, 0, 0, time.UTC) }
func date(i int) string   { return day(i).Format(time.DateOnly) }

func TestNewTicksRunAndEvictedTicksAreRecognized(t *testing.T) {
	digest := func(i int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(date(i)))) }
	for _, tc := range []struct {
		name string
		tick func(int) string
		want Class // of an evicted tick
	}{
		{"dates", date, TooOld},
		{"descending dates", func(i int) string { return date(-i) }, TooOld},
		{"timestamps", func(i int) string { return day(i).Format(time.RFC3339) }, TooOld},
		{"counter", func(i int) string { return fmt.Sprint("batch ", i) }, TooOld},
		{"two series", func(i int) string { return []string{"eu ", "us "}[i%2] + date(i/2) }, TooOld},
		{"one date in the future", func(i int) string { return strings.Replace(date(i), "2024-01-05", "2042-01-05", 1) }, TooOld},
		{"backfill of earlier dates", func(i int) string { return date(i - i/200*1000) }, TooOld},
		{"day-first dates", func(i int) string { return day(i).Format("02.01.2006") }, Uncertain},
		{"cycle of customers", func(i int) string { return fmt.Sprint("customer ", i%200, " month ", i/200) }, Uncertain},
		{"random numbers", func(i int) string { return fmt.Sprint(crc32.ChecksumIEEE([]byte(digest(i)))) }, Uncertain},
		{"hashes of the maximum length", func(i int) string { return digest(i) + digest(-i)[:34] }, Uncertain},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const count = 400
			tick := func(i int) string { return strings.Repeat("_", 30) + tc.tick(i) } // long names fill the history sooner
			var j job
			for i := range count {
				if got := j.check(tick(i)); got == TooOld || got == Uncertain && tc.want == TooOld {
					t.Fatalf("new tick %q has class %d", tick(i), got)
				}
				if j.history = j.history.Add(tick(i)); len(j.evicted) > maxHistory {
					t.Fatalf("the summary has %d bytes", len(j.evicted))
				}
			}
			for i := range count - len(j.history.List()) {
				if got := j.evicted.Classify(j.history, tick(i)); got != tc.want {
					t.Fatalf("evicted tick %q has class %d, want %d", tick(i), got, tc.want)
				}
			}
		})
	}
}

func TestTicksEvictedWithoutASummaryAreRecognized(t *testing.T) {
	for _, step := range []int{1, -1} {
		var j job
		for i := range 600 {
			if current := i >= 400 && i%50 < 3; current && j.check(date(step*i)) != New {
				t.Fatalf("tick %s is not new", date(step*i))
			}
			j.history = j.history.Add(date(step * i))
		}
		for i := range 600 - len(j.history.List()) {
			if got := j.check(date(step * i)); got != TooOld {
				t.Fatalf("evicted tick %s has class %d", date(step*i), got)
			}
		}
	}
}
