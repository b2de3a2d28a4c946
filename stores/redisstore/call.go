package redisstore

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// call is one script invocation for a lock. It is on the hot path, so it shares one allocation
// with its command, and its keys and argument are slices of one string.
type call struct {
	verb          verb
	scripts       *scriptSet
	limit         time.Duration // applies separately to queueing and to the response
	opcode        byte          // batch opcode, or 0 if the call must be sent individually
	needsReplicas bool          // the call counts only after replicas acknowledge it
	ctx           context.Context
	enqueued      time.Time
	done          chan struct{} // signaled when a synchronous call completes
	async         *quorum.Call  // the argument of Store.Begin; nil for a synchronous call

	text   string // the reply, if it is a string
	reply  any    // the reply otherwise
	err    error
	acks   int64 // how many replicas acknowledged it
	resend bool  // the batch script skipped the call

	follows    bool      // the call must share a pipeline with the release that precedes it in the queue
	batched    bool      // the call is part of a batch, so cmd is unused
	cmd        redis.Cmd // the command for sending the call individually
	args       [8]any    // backing array for the arguments of cmd
	record     any       // the first key: a string, boxed once for all calls
	params     [4]string // the remaining keys, followed by the packed argument
	paramCount int
}

// Codes for a request's kind, mode and wait kind in a packed argument.
var (
	kindCodes = [...]byte{quorum.KindNew: 'n', quorum.KindRepair: 'r', quorum.KindConvert: 'c', quorum.KindForce: 'f'}
	modeCodes = [...]byte{quorum.ModeExclusive: 'w', quorum.ModeShared: 'r'}
	waitCodes = [...]byte{quorum.WaitNone: 'n', quorum.WaitWatch: 'm', quorum.WaitTake: 't', quorum.WaitQueue: 'q'}
)

// newCall returns the call for a request, with the keys that the script always reads and one
// packed argument. The scripts derive the keys that they rarely need. Those are in the same slot,
// which is all that a cluster requires.
func (s *Store) newCall(v verb, r *quorum.Request) *call {
	var id [2 * len(r.Owner.ID)]byte
	hex.Encode(id[:], r.Owner.ID[:])
	p := s.partitionOf(r.Key)
	var buf [512]byte
	b := buf[:0]
	var ends [len(call{}.params)]int
	n := 0
	endParam := func() { ends[n], n = len(b), n+1 }
	addKey := func(kind string) {
		b = append(append(append(b, p.tag...), kind...), r.Key...)
		endParam()
	}
	addKey(":vote:")
	addKey(":count:")
	if v == acquire || (v == release && r.Entomb) {
		b = append(append(append(append(append(b, p.tag...), ":tomb:"...), id[:]...), ':'), r.Key...)
		endParam()
	}
	if v != inspect {
		channel := ""
		if request.Queued(r) {
			channel = s.subscriber.channelForTurns(p.tag + ":wake:" + r.Key)
		}
		if v == acquire {
			b = append(b, kindCodes[r.Kind], modeCodes[r.Mode], waitCodes[r.Wait])
		}
		b = appendArgument(append(b, id[:]...), v, r, channel)
		endParam()
	}
	c := callPool.Get().(*call)
	c.verb = v
	c.record = p.record
	c.paramCount = n
	c.needsReplicas = s.replicas > 0 && (v == acquire || v == extend)
	text, from := string(b), 0
	for i, to := range ends[:n] {
		c.params[i], from = text[from:to], to
	}
	if s.cluster == nil { // a script is limited to one slot, which few keys in a cluster share
		c.opcode = opcodeOf(v, r)
	}
	return c
}

// callPool holds zeroed calls. Only asynchronous calls that were batched are returned to it,
// because the client may still reference the command of any other call.
var callPool = sync.Pool{New: func() any { return &call{} }}

// command returns the call's own command.
func (c *call) command(ctx context.Context) redis.Cmder {
	if c.verb == linger { // pushNow has prepared it
		return &c.cmd
	}
	keys := c.paramCount // plus the record's key, minus the packed argument
	if c.verb == inspect {
		keys++ // it has no packed argument
	}
	c.args = [len(c.args)]any{"evalsha", c.scripts.sha[c.verb], keyCounts[keys], c.record}
	for i := range c.paramCount {
		c.args[4+i] = argument(i, &c.params[i])
	}
	c.cmd = *redis.NewCmd(ctx, c.args[:4+c.paramCount]...) // a copy, so that call and command are one allocation
	if c.verb == inspect {
		return secretReply{&c.cmd}
	}
	return &c.cmd
}

// argument returns the command argument for a call's parameter at index i. All parameters but the keys
// of the vote and the counter contain the owner ID.
func argument(i int, param *string) any {
	if i < 2 {
		return param
	}
	return secret{param}
}

// keyCounts holds preformatted values for the numkeys argument.
var keyCounts = [...]any{"0", "1", "2", "3", "4"}

// appendArgument appends the fields that follow the owner ID in the packed argument. The scripts
// document the fields of each verb. channel is where a waiter is notified of its turn.
func appendArgument(b []byte, v verb, r *quorum.Request, channel string) []byte {
	number := func(n int64) { b = strconv.AppendInt(append(b, ' '), n, 10) }
	number(int64(r.Owner.Attempt))
	if v == release {
		if r.Entomb {
			number(max((request.Micros(r.MaxTTL+r.Limit)+999)/1000, 1))
		} else {
			number(0)
		}
		return b
	}
	number(request.Micros(r.TTL))
	number(r.Floor)
	if v == acquire {
		if request.Queued(r) {
			number(r.Ticket)
			number(request.Micros(r.Keep))
			number(request.Micros(r.Claim))
			b = append(append(b, ' '), channel...)
		}
		b = append(append(b, '\n'), r.Label...)
	}
	return b
}

// parseGrant parses the reply to an Acquire or Extend. An exclusive grant is a string, which saves
// eight allocations. Shared grants and rejections are arrays.
func (s *Store) parseGrant(r *quorum.Request, c *call) (quorum.Grant, error) {
	g := quorum.Grant{TTL: r.TTL, Server: s.serverID(c.scripts)}
	if c.text != "" {
		if !parseExclusive(&g, c.text) {
			return quorum.Grant{}, s.wrap(c.verb, r.Key, unknownReply(c.text))
		}
		return g, nil
	}
	f := fields{reply: c.reply}
	if f.word(0) != "granted" {
		return quorum.Grant{}, s.parseRejection(c.verb, r, f, c.scripts)
	}
	g.Mode = quorum.ModeShared
	g.Token = f.number(1)
	g.Previous = previousCodes[f.word(2)]
	g.Readers = int(f.number(3))
	g.Ticket = f.number(4)
	return g, f.err
}

// parseExclusive parses "token previous", followed by a ticket for a queued request.
func parseExclusive(g *quorum.Grant, text string) bool {
	token, rest, _ := strings.Cut(text, " ")
	previous, ticket, queued := strings.Cut(rest, " ")
	var tokenErr, ticketErr error
	g.Token, tokenErr = strconv.ParseInt(token, 10, 64)
	if queued {
		g.Ticket, ticketErr = strconv.ParseInt(ticket, 10, 64)
	}
	var known bool
	g.Previous, known = previousCodes[previous]
	return tokenErr == nil && ticketErr == nil && known
}

var previousCodes = map[string]quorum.Previous{
	"u": quorum.PreviousUnknown, "r": quorum.PreviousReleased, "e": quorum.PreviousExpired,
}

// parseRejection converts a rejection to an error. Its fields are the outcome, the time left, the
// counter, the number of readers, whether nothing is stored for this owner, and a label. Next is
// either a reason or a flag that the label's owner forcibly removed this owner's vote. A ticket
// and a rank follow if the lock has a queue.
func (s *Store) parseRejection(v verb, r *quorum.Request, f fields, scripts *scriptSet) error {
	e := &quorum.RefusedError{
		Left:    time.Duration(f.number(1)) * time.Microsecond,
		Counter: f.number(2),
		Readers: int(f.number(3)),
		Clean:   f.number(4) == 1 && !s.limits.Doubles,
		Label:   f.word(5),
		Server:  s.serverID(scripts),
	}
	switch last := f.at(6).(type) {
	case int64:
		e.Forced = last == 1
	case string:
		e.Reason = last
	}
	if all, _ := f.reply.([]any); len(all) > 7 {
		e.Ticket, e.Rank = f.number(7), int(f.number(8))
	}
	var ok bool
	if e.Outcome, ok = request.ParseRejection(f.word(0)); !ok {
		return s.wrap(v, r.Key, unknownReply(f.word(0)))
	}
	if e.Outcome == quorum.OutcomeQuarantined && v == acquire {
		e.Left = max(e.Left+scripts.overlap, 0)
	}
	if e.Outcome == quorum.OutcomeMismatch {
		request.DescribeMismatch(e, e.Reason, r.Set)
	}
	if f.err != nil {
		return s.wrap(v, r.Key, f.err)
	}
	return e
}

func unknownReply(text string) error {
	return fmt.Errorf("unexpected script reply %q", text)
}

// fields provides typed access to an array reply. A missing or mistyped field sets err.
type fields struct {
	reply any
	err   error
}

func (f *fields) at(i int) any {
	all, _ := f.reply.([]any)
	if i >= len(all) {
		f.err = fmt.Errorf("the script reply has %d fields, want at least %d", len(all), i+1)
		return nil
	}
	return all[i]
}

func (f *fields) number(i int) int64 {
	n, ok := f.at(i).(int64)
	if !ok && f.err == nil {
		f.err = fmt.Errorf("field %d of the script reply is not a number", i+1)
	}
	return n
}

func (f *fields) word(i int) string {
	w, ok := f.at(i).(string)
	if !ok && f.err == nil {
		f.err = fmt.Errorf("field %d of the script reply is not a string", i+1)
	}
	return w
}
