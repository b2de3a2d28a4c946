package pgstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestOnlyAnUnusedTurnCountsAsMissed(t *testing.T) {
	turn, next, later := reply{word: "held", token: 7, left: 90_000}, reply{word: "granted", token: 8}, reply{word: "granted", token: 9}
	for name, c := range map[string]struct {
		replies []reply
		pause   time.Duration
		missed  bool
	}{
		"unused turn":           {[]reply{turn, next}, time.Second, true},
		"used turn":             {[]reply{turn, later}, time.Second, false},
		"waiter gave up":        {[]reply{{word: "held", token: 7, left: 14_000_000, rank: 1}, next}, time.Second, false},
		"readers":               {[]reply{turn, {word: "granted", token: 8, readers: 2}}, time.Second, false},
		"another hold soon":     {[]reply{turn, next, later}, time.Second, true},
		"another hold too late": {[]reply{turn, next, later}, missedTurnMemory, false},
	} {
		var m missedTurns
		r := quorum.Request{Key: "k", TTL: 15 * time.Second}
		for i, a := range c.replies {
			m.observe(time.Duration(i)*c.pause, &operation{quorum.VerbAcquire, r}, &a)
		}
		m.observe(time.Hour, &operation{quorum.VerbExtend, r}, &later)
		if got := m.recent(r.Key); got != c.missed {
			t.Errorf("%s: missed = %v after a long hold, want %v", name, got, c.missed)
		}
		for i := range 1000 {
			if m.recent(fmt.Sprint(i)) {
				t.Fatalf("%s: another key has a missed turn", name)
			}
		}
	}
}

func TestReleasesStopExtendingTurnsOnceNotificationsArrive(t *testing.T) {
	s, statement := new(Store), releaseStatement{"plain", "extending"}
	s.delivery.failed()
	s.missedTurns.slot("k").Store(&keyTurns{key: "k", until: missedTurnMemory})
	before := s.releaseText(statement, "k")
	s.delivery.succeeded()
	if after := s.releaseText(statement, "k"); before != statement.extending || after != statement.plain {
		t.Errorf("the release is %s without notifications, and %s with them", before, after)
	}
}
