package redisstore_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore/internal/trial"
)

// This file generates the inputs of a script: everything that a server stores for one lock, and a
// request. The formats are those of record.lua, name.lua and queue.lua.

const (
	stateKey  = "name\n 0"
	liveInbox = "live" // has a subscriber
	deadInbox = "dead"

	microsPerSecond = int64(time.Second / time.Microsecond)
	stepMicros      = 300 * microsPerSecond
	stepTokens      = 1 << 26
)

var (
	frozenNow  = trial.Noon.UnixMicro()
	frozenStep = frozenNow / stepMicros
	lastToken  = frozenStep*stepTokens + 100

	requester, firstOther, secondOther = quorum.Owner{ID: quorum.OwnerID{1}}, quorum.Owner{ID: quorum.OwnerID{2}}, quorum.Owner{ID: quorum.OwnerID{3}}
)

// situation is the stored state and a request. Times are microseconds on the server's clock.
type situation struct {
	record struct {
		exists                              bool
		version, run, sets                  string // run is empty for the server's own ID
		step, moved, base, quarantine, lost int64
	}
	vote struct {
		mode, previous, label       string // mode is empty if there is no vote
		owner                       quorum.Owner
		attempt, token, ends, since int64
	}
	counter struct {
		exists, known bool
		number        int64
		by            string
	}
	tomb    int64 // 0 if there is none
	forced  bool
	waiting int // how many of the waiters are in the queue
	waiters [2]storedWaiter
	keyLife int64 // in milliseconds

	verb    string
	request quorum.Request
	inbox   string
}

type storedWaiter struct {
	owner                              quorum.Owner
	mode, channel                      string
	attempt, ticket, stay, claim, turn int64 // turn is 0 if the waiter has none
	armed                              bool
}

// plainSituation returns a request for a released lock without waiters.
func plainSituation() *situation {
	s := &situation{keyLife: 100_000, verb: "acquire", request: request(stateKey, requester), inbox: "-"}
	s.record.exists, s.record.version, s.record.sets = true, "1", fmt.Sprint(s.request.Set, " -")
	s.record.step, s.record.moved = frozenStep, frozenNow-microsPerSecond
	s.vote.previous, s.vote.label, s.vote.owner, s.vote.attempt = "r", "an old\n label ", requester, 2
	s.vote.token, s.vote.ends, s.vote.since = lastToken, frozenNow+microsPerSecond, frozenNow-microsPerSecond
	s.counter.exists, s.counter.known, s.counter.number, s.counter.by = true, true, lastToken, "w"
	for i, o := range []quorum.Owner{firstOther, secondOther} {
		n := int64(i)
		s.waiters[i] = storedWaiter{owner: o, mode: "w", channel: liveInbox, attempt: 2, ticket: 10 + n, stay: frozenNow + 5*microsPerSecond, claim: 1000 + n}
	}
	r := &s.request
	r.Owner.Attempt, r.Label, r.TTL, r.Keep, r.Claim = 2, "7 of\n a label ", 10*time.Second, 5*time.Second, time.Second
	return s
}

// fastPaths turns a plain situation into one that a fast path handles.
var fastPaths = map[string]func(*situation){
	"acquire":           func(*situation) {},
	"acquire as waiter": func(s *situation) { s.request.Wait = quorum.WaitTake },
	"repair":            func(s *situation) { s.request.Kind, s.request.Floor = quorum.KindRepair, lastToken+1 },
	"extend":            func(s *situation) { s.verb, s.vote.mode = "extend", "w" },
	"release":           func(s *situation) { s.verb, s.vote.mode = "release", "w" },
	"pass":              func(s *situation) { s.verb, s.vote.mode, s.counter.by, s.waiting = "release", "w", "W", 2 },
	"take": func(s *situation) {
		s.request.Wait, s.counter.by, s.waiting = quorum.WaitTake, "W", 2
		s.waiters[0].owner, s.waiters[0].turn = requester, frozenNow+500
	},
}

// field holds one function for each value of a field. It sets that value and describes the change.
type field []func() string

func oneOf[T any](name string, target *T, values ...T) (f field) {
	for _, v := range values {
		f = append(f, func() string {
			*target = v
			return fmt.Sprintf("%s = %#v", name, v)
		})
	}
	return f
}

// fields lists every field of s, with values on both sides of each limit that a script compares it with.
func (s *situation) fields() []field {
	now, first, full := frozenNow, frozenStep*stepTokens, (frozenStep+1)*stepTokens
	far, longestStay := now+maxTTL.Microseconds(), now+60*microsPerSecond
	tokens := []int64{1, first, lastToken - 1, lastToken, lastToken + 1, lastToken + 9, full - 2, full - 1, full, first + 1<<40, first + 1<<40 + 1, 1<<53 - 1}
	owners := []quorum.Owner{requester, firstOther, secondOther}
	r := &s.request
	all := []field{
		oneOf("record.exists", &s.record.exists, false),
		oneOf("record.version", &s.record.version, "2"),
		oneOf("record.run", &s.record.run, "another"),
		oneOf("record.sets", &s.record.sets, "0000000000000bad -", fmt.Sprint(r.Set, " 0000000000000bad"), fmt.Sprint("0000000000000bad ", r.Set)),
		oneOf("record.step", &s.record.step, frozenStep-1, frozenStep+1, frozenStep+1<<15, 1<<27-1),
		oneOf("record.moved", &s.record.moved, now+1, now, now-stepMicros+1, now-stepMicros, now-2*stepMicros+1, now-2*stepMicros),
		oneOf("record.base", &s.record.base, tokens...),
		oneOf("record.quarantine", &s.record.quarantine, now-1, now+1, far+1),
		oneOf("record.lost", &s.record.lost, 1),
		oneOf("vote.mode", &s.vote.mode, "", "w", "r"),
		oneOf("vote.owner", &s.vote.owner, firstOther),
		oneOf("vote.attempt", &s.vote.attempt, 1, 3, 20),
		oneOf("vote.token", &s.vote.token, tokens...),
		oneOf("vote.ends", &s.vote.ends, 0, now-1, now, now+1, now+20*microsPerSecond, far, far+1),
		oneOf("vote.since", &s.vote.since, now+1),
		oneOf("vote.previous", &s.vote.previous, "u", "e"),
		oneOf("vote.label", &s.vote.label, "", "1 2 w"),
		oneOf("counter.exists", &s.counter.exists, false),
		oneOf("counter.known", &s.counter.known, false),
		oneOf("counter.number", &s.counter.number, tokens...),
		oneOf("counter.by", &s.counter.by, "w", "r", "W", "R"),
		oneOf("tomb", &s.tomb, 1, 2, 3, 10),
		oneOf("forced", &s.forced, true),
		oneOf("waiting", &s.waiting, 0, 1, 2),
		oneOf("keyLife", &s.keyLife, 1000, 10_000_000),
		oneOf("request.Kind", &r.Kind, quorum.KindNew, quorum.KindRepair, quorum.KindConvert, quorum.KindForce),
		oneOf("request.Mode", &r.Mode, quorum.ModeShared),
		oneOf("request.Wait", &r.Wait, quorum.WaitNone, quorum.WaitWatch, quorum.WaitTake, quorum.WaitQueue),
		oneOf("request.Attempt", &r.Owner.Attempt, 1, 3, 20),
		oneOf("request.TTL", &r.TTL, time.Millisecond, maxTTL),
		oneOf("request.Floor", &r.Floor, tokens...),
		oneOf("request.Ticket", &r.Ticket, 9, 10, 11),
		oneOf("request.Keep", &r.Keep, time.Microsecond),
		oneOf("request.Claim", &r.Claim, time.Microsecond),
		oneOf("request.Entomb", &r.Entomb, true),
		oneOf("request.Label", &r.Label, ""),
		oneOf("inbox", &s.inbox, liveInbox, deadInbox),
	}
	for i := range s.waiters {
		w, name := &s.waiters[i], fmt.Sprintf("waiters[%d].", i)
		all = append(all,
			oneOf(name+"owner", &w.owner, owners...),
			oneOf(name+"mode", &w.mode, "r"),
			oneOf(name+"channel", &w.channel, "-", deadInbox),
			oneOf(name+"attempt", &w.attempt, 1, 3, 10),
			oneOf(name+"ticket", &w.ticket, 9, 10, 11, now+1),
			oneOf(name+"stay", &w.stay, now, now+1, longestStay, longestStay+1),
			oneOf(name+"claim", &w.claim, 1),
			oneOf(name+"turn", &w.turn, 0, now, now+1, far),
			oneOf(name+"armed", &w.armed, true),
		)
	}
	return all
}

// commands returns the commands that store the state on an empty server with the given run ID.
func (s *situation) commands(runID string) (all [][]any) {
	write := func(command, kind string, args ...any) {
		key := "{quorum}:" + kind + ":" + stateKey
		all = append(all, append([]any{command, key}, args...), []any{"PEXPIRE", key, s.keyLife})
	}
	words := func(values ...any) string { return strings.TrimSuffix(fmt.Sprintln(values...), "\n") }
	if r := s.record; r.exists {
		if r.run != "" {
			runID = r.run
		}
		text := words(r.version, runID, r.sets, r.step, r.moved, r.base, r.quarantine, r.lost)
		if !strings.HasSuffix(r.sets, "-") {
			text = words(text, 2*maxTTL.Microseconds())
		}
		all = append(all, []any{"SET", "{quorum}:record", text})
	}
	switch v := s.vote; v.mode {
	case "w":
		write("SET", "vote", words("w", v.owner.Hex(), v.attempt, v.token, v.ends, v.since, v.previous, v.label))
	case "r":
		write("SET", "vote", words("r", v.previous))
		write("HSET", "read", v.owner.Hex(), words(v.attempt, v.token, v.since, v.label))
		write("ZADD", "ends", v.ends, v.owner.Hex())
	}
	if c := s.counter; c.exists && c.known {
		write("SET", "count", words(c.number, c.by))
	} else if c.exists {
		write("SET", "count", words("-", c.by))
	}
	if s.tomb > 0 {
		write("SET", "tomb:"+requester.Hex(), s.tomb)
	}
	if s.forced {
		write("HSET", "forced", requester.Hex(), words(frozenNow+microsPerSecond, "an operator"))
	}
	writerHolds := s.vote.mode == "w" && s.vote.ends > frozenNow // every grant to a writer deletes the turns
	for _, w := range s.waiters[:s.waiting] {
		id := w.owner.Hex()
		write("ZADD", "queue", w.ticket, id)
		write("ZADD", "stay", w.stay, id)
		write("HSET", "line", id, words(w.attempt, w.mode, w.claim, w.channel))
		if w.turn > 0 && !writerHolds {
			write("ZADD", "turn", w.turn, id)
		}
		if w.armed {
			write("SET", "armed:"+id, 1)
		}
	}
	return all
}
