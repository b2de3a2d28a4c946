//go:build linux || darwin

package sqlitestore

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

// rebooted returns the machine after a reboot, with a new boot ID, an uptime near 0 and the given
// wall time.
func rebooted(t *testing.T, boot string, wall time.Time) *machine {
	t.Helper()
	c := &clock.Manual{}
	c.Advance(3 * time.Second)
	m := testMachine(t, c)
	m.boot = strings.Repeat(boot, 32)
	m.wall = func() time.Time { return wall }
	return m
}

func TestRebootEndsLeasesAndTokensIncrease(t *testing.T) {
	acceptance.Reboot(t, newRequest, func(t *testing.T, wall time.Time) (quorum.Store, func() acceptance.Inspectable) {
		s := fresh(t, clock.System())
		return s, func() acceptance.Inspectable { return open(t, rebooted(t, "b", wall), s.file.path) }
	})
}

// A power failure may undo the latest commits, except those that changed the record.
func TestTokensIncreaseAfterPowerFailure(t *testing.T) {
	for what, cut := range map[string]string{
		"row lost":        "DELETE FROM quorum_lock",
		"stale":           "UPDATE quorum_lock SET held = early.held, counter = early.counter FROM early",
		"stale and empty": "UPDATE quorum_lock SET held = NULL, counter = NULL",
	} {
		t.Run(what, func(t *testing.T) {
			s := fresh(t, clock.System())
			var last quorum.Grant
			for i := range 20 {
				last = pair(t, s, "report")
				if i == 0 {
					run(t, s.file.db, "CREATE TABLE early AS SELECT held, counter FROM quorum_lock")
				}
			}
			if what == "row lost" {
				run(t, s.file.db, "UPDATE quorum_lock SET counter = NULL")
			}
			run(t, s.file.db, cut)
			after := open(t, rebooted(t, "b", time.Now()), s.file.path)
			if _, g := acquire(t, after, "report"); g.Token <= last.Token {
				t.Errorf("token %d after the power failure, want more than %d", g.Token, last.Token)
			}
			wantHeld(t, after, "report")
		})
	}
}

func TestTokensIncreaseAcrossConsecutiveReboots(t *testing.T) {
	s := fresh(t, clock.System())
	last := int64(0)
	for _, boot := range []string{"1", "2", "3", "1", "4"} {
		after := open(t, rebooted(t, boot, time.Now()), s.file.path)
		_, g := acquire(t, after, "report")
		if g.Token <= last {
			t.Fatalf("boot %s: token %d, want more than %d", boot, g.Token, last)
		}
		wantHeld(t, after, "report")
		last = g.Token
	}
}

func TestRowsOfEarlierBootsAreDropped(t *testing.T) {
	s := fresh(t, clock.System())
	for i := range 50 {
		acquire(t, s, fmt.Sprint("old ", i))
	}
	m := rebooted(t, "b", time.Now())
	after := open(t, m, s.file.path)
	for i := range 20 {
		pair(t, after, fmt.Sprint("new ", i))
	}
	if n := rows(t, after); n != 70 {
		t.Errorf("%d rows after the reboot, want 20 new ones and the 50 that record how earlier leases ended", n)
	}
	for range 5 {
		m.clock.(*clock.Manual).Advance(keepPrevious)
		pair(t, after, "occasional")
	}
	if n := rows(t, after); n > 2 {
		t.Errorf("%d rows after 5 steps, want at most 2 for the keys in use", n)
	}
}

// No lock depends on the wall clock, or on its time zone.
func TestWallClockDoesNotAffectExpiry(t *testing.T) {
	acceptance.WallClockSkew(t, newRequest, func(t *testing.T, now *clock.Manual) (quorum.Store, func(func() time.Time) quorum.Store) {
		s := fresh(t, now)
		return s, func(wall func() time.Time) quorum.Store {
			skewed := testMachine(t, now)
			skewed.wall = wall
			return open(t, skewed, s.file.path)
		}
	})
}

// On a network file system, a different boot ID may belong to another machine whose holders are
// alive. If two machines use the file, no lock is granted.
func TestNetworkFileSystem(t *testing.T) {
	here, there := testMachine(t, clock.System()), rebooted(t, "b", time.Now())
	for _, m := range []*machine{here, there} {
		m.network = func(*os.File) string { return "NFS" }
	}
	a := open(t, here, newPath(t))
	acceptance.DeclareNew(t, a, newRequest(""))
	acquire(t, a, "report")
	if advice := a.Advice(); len(advice) != 1 || !strings.Contains(advice[0], "NFS") {
		t.Errorf("Advice = %q, want a warning about NFS", advice)
	}
	if advice := fresh(t, clock.System()).Advice(); len(advice) != 0 {
		t.Errorf("Advice for a local file = %q, want none", advice)
	}
	b := open(t, there, a.file.path)
	wantQuarantine(t, b)
	wantQuarantine(t, a)
	there.clock.(*clock.Manual).Advance(maxTTL)
	wantQuarantine(t, b)
	there.clock.(*clock.Manual).Advance(maxTTL)
	step, err := b.ReadStep(t.Context(), newRequest(""))
	if err != nil || !step.Over {
		t.Fatalf("ReadStep after only machine b used the store for MaxTTL = %+v, %v; want an elapsed quarantine", step, err)
	}
}
