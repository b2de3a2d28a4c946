package primitives_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestOnceComparesAStartWithTheLatestRun(t *testing.T) {
	utc, east := time.Date(2026, 12, 27, 23, 0, 0, 0, time.UTC), time.FixedZone("", 2*3600)
	day := func(from time.Time, hours time.Duration) ticks.Start {
		return ticks.Start{From: from, Until: from.Add(hours * time.Hour)}
	}
	for name, c := range map[string]struct {
		first, second ticks.Start
		firstFails    bool
		options       []quorum.Option
		runs          bool
		err           error
	}{
		"either side of a boundary": {first: ticks.Start{Neighbor: "28"}, second: ticks.Start{Neighbor: "27"}},
		"after a failure":           {first: ticks.Start{Neighbor: "28"}, second: ticks.Start{Neighbor: "27"}, firstFails: true, runs: true},
		"each after its boundary":   {first: ticks.Start{Neighbor: "26"}, second: ticks.Start{Neighbor: "27"}, runs: true},
		"each before its boundary":  {first: ticks.Start{Neighbor: "28"}, second: ticks.Start{Neighbor: "29"}, runs: true},
		"another zone":              {first: day(utc, 1), second: day(utc.In(east), 23), err: ticks.ErrOtherZone},
		"another zone with Again":   {first: day(utc, 1), second: day(utc.In(east), 23), options: []quorum.Option{quorum.Again()}, runs: true},
		"another zone a day later":  {first: day(utc, 1), second: day(utc.Add(24*time.Hour).In(east), 23), runs: true},
		"another schedule":          {first: day(utc, 1), second: day(utc, 23), runs: true},
	} {
		t.Run(name, func(t *testing.T) {
			locks := storetest.NewLocker(t, memstore.New("a"))
			err := locks.Once(ticks.WithStart(t.Context(), "job", c.first), "job", "27", func(context.Context, *quorum.Lease) error {
				if c.firstFails {
					return errors.New("failed")
				}
				return nil
			})
			if (err != nil) != c.firstFails {
				t.Fatal(err)
			}
			for attempt := range 2 { // a start that does not run must not replace the record
				ran := false
				err = locks.Once(ticks.WithStart(t.Context(), "job", c.second), "job", "28", func(context.Context, *quorum.Lease) error {
					ran = true
					return nil
				}, c.options...)
				if ran != c.runs || !errors.Is(err, c.err) {
					t.Fatalf("attempt %d: ran = %v, error %v; want %v, %v", attempt, ran, err, c.runs, c.err)
				}
				if ran {
					break
				}
			}
		})
	}
}
