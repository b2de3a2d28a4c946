package pgstore

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// ReadStep implements [quorum.HighWater].
func (s *Store) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	if err := s.checkRecord(&r); err != nil {
		return quorum.Step{}, err
	}
	seen := s.seen.Load()
	var a reply
	var step quorum.Step
	var ends, now int64
	err := s.call(ctx, &r, s.sql.readStep,
		[]any{int64(r.Set), request.Micros(r.MaxTTL), lockTimeout(r.Limit), seen.server, seen.generation, seen.lsn},
		[]any{&a.word, &a.reason, &step.Step, &step.Base, &ends, &step.Over, &a.left, &a.server, &a.generation, &a.lsn, &now})
	if err != nil {
		return quorum.Step{}, s.member.Wrap(request.ReadStep, "", err)
	}
	s.noteSeen(a.server, a.generation, a.lsn)
	if a.word != "granted" {
		return quorum.Step{}, s.rejection(request.ReadStep, &r, &a)
	}
	s.readDurability(ctx, &r)
	step.Left, step.Server = time.Duration(a.left)*time.Microsecond, a.server
	step.Clock = model.Time(now).Token()
	if step.Over {
		step.Overdue = time.Duration(max(now-ends, 0)) * time.Microsecond
	}
	if ends > 0 {
		step.Quarantine = fmt.Sprintf("%s#%d@%d", a.server, a.generation, ends)
	}
	return step, nil
}

// readDurability reads the server's durability settings unless they are known. Errors are ignored,
// because the settings are only used for advice.
func (s *Store) readDurability(ctx context.Context, r *quorum.Request) {
	var setting string
	if s.durability.Load() != durabilityUnknown || s.send(ctx, r.Limit, query{text: s.sql.durability, into: []any{&setting}}) != nil {
		return
	}
	switch setting {
	case "on on":
		s.durability.Store(durable)
	case "on off":
		s.durability.Store(fullPageWritesOff)
	default:
		s.durability.Store(fsyncOff)
	}
}

// Raise implements [quorum.HighWater].
func (s *Store) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	if err := s.checkRecord(&r); err != nil {
		return err
	}
	server, generation, ends, ok := parseQuarantine(o.Quarantine)
	switch {
	case o.Step < 0 || o.Step >= 1<<27:
		return s.member.Unsent(fmt.Errorf("%w: step %d is outside the range of fencing tokens", quorum.ErrInvalidOption, o.Step))
	case o.Ceiling >= 1<<53:
		return s.member.Unsent(fmt.Errorf("%w: ceiling %d is outside the range of fencing tokens", quorum.ErrInvalidOption, o.Ceiling))
	case !ok:
		return s.member.Unsent(fmt.Errorf("%w: %q is not a quarantine ID of this store", quorum.ErrInvalidOption, o.Quarantine))
	}
	how := "quorum"
	switch {
	case o.Forgotten:
		how = "forgotten"
	case o.Fresh:
		how = "fresh"
	case o.Alone:
		how = "alone"
	}
	seen := s.seen.Load()
	a := reply{clean: true}
	err := s.call(ctx, &r, s.sql.raise, []any{
		server, generation, ends, o.Step, how,
		int64(r.Set), request.Micros(r.MaxTTL), lockTimeout(r.Limit), seen.server, seen.generation, seen.lsn, o.Ceiling,
	}, []any{&a.word, &a.reason, &a.left, &a.server, &a.generation, &a.lsn})
	if err != nil {
		return s.member.Wrap(request.Raise, "", err)
	}
	s.noteSeen(a.server, a.generation, a.lsn)
	if a.word != "granted" {
		return s.rejection(request.Raise, &r, &a)
	}
	return nil
}

// parseQuarantine parses a quarantine ID from ReadStep, which is server#generation@end or empty.
func parseQuarantine(text string) (server string, generation, ends int64, ok bool) {
	if text == "" {
		return "", 0, 0, true
	}
	server, rest, _ := strings.Cut(text, "#")
	first, second, _ := strings.Cut(rest, "@")
	generation, errGeneration := strconv.ParseInt(first, 10, 64)
	ends, errEnds := strconv.ParseInt(second, 10, 64)
	return server, generation, ends, errGeneration == nil && errEnds == nil && ends > 0
}

// checkRecord validates a request that concerns the record.
func (s *Store) checkRecord(r *quorum.Request) error {
	if r.MaxTTL <= 0 {
		return s.member.Unsent(fmt.Errorf("%w: MaxTTL must be positive, got %v", quorum.ErrInvalidTTL, r.MaxTTL))
	}
	return nil
}

// position is how far a server had flushed its write-ahead log when it responded. A restored snapshot looks like an
// ordinary restart, although it may lack locks that are still held. Requests therefore carry the highest position that
// the client has seen. If that is 0/5000 and the server is at 0/3000, the server has lost writes, and starts a
// quarantine.
type position struct {
	server     string // system identifier and timeline
	generation int64  // the number of data losses in the server's record
	lsn        string // in PostgreSQL's notation
	number     uint64 // lsn, for comparisons
}

// reached reports whether p is at or after a position of the same server. Log positions are
// comparable only within a generation, because a data loss rewinds the log.
func (p *position) reached(generation int64, number uint64) bool {
	if p.generation != generation {
		return p.generation > generation
	}
	return p.number >= number
}

// noteSeen records the position of a response. It keeps the highest, because concurrent
// responses arrive in any order.
func (s *Store) noteSeen(server string, generation int64, lsn string) {
	number, ok := parseLSN(lsn)
	if !ok || server == "" {
		return
	}
	for {
		old := s.seen.Load()
		if old.server == server && old.reached(generation, number) {
			return
		}
		if s.seen.CompareAndSwap(old, &position{server, generation, lsn, number}) {
			if replaced := old.server != "" && old.server != server; replaced {
				s.db.reset()
				s.listener.follow("")
			}
			return
		}
	}
}

// parseLSN parses a log position such as 16/B374D848.
func parseLSN(text string) (uint64, bool) {
	first, second, _ := strings.Cut(text, "/")
	high, errHigh := strconv.ParseUint(first, 16, 32)
	low, errLow := strconv.ParseUint(second, 16, 32)
	return high<<32 | low, errHigh == nil && errLow == nil
}

// Serves implements [quorum.Membership].
func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	var text string
	if err := s.call(ctx, &r, s.sql.serves, nil, []any{&text}); err != nil {
		return nil, s.member.Wrap(request.ReadSets, "", err)
	}
	return parseSets(text)
}

// Serve implements [quorum.Membership].
func (s *Store) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if len(to) < 1 || len(to) > 2 || len(from) > 2 {
		return s.member.Unsent(fmt.Errorf("%w: a store accepts one quorum configuration, or two during a membership change", quorum.ErrInvalidOption))
	}
	if err := s.checkRecord(&r); err != nil {
		return err
	}
	var word, text string
	err := s.call(ctx, &r, s.sql.serve, []any{joinSets(from), joinSets(to), request.Micros(r.MaxTTL), lockTimeout(r.Limit)}, []any{&word, &text})
	if err != nil {
		return s.member.Wrap(request.Serve, "", err)
	}
	if word == "granted" {
		return nil
	}
	serves, err := parseSets(text)
	if err != nil {
		return err
	}
	return &quorum.RefusedError{
		Outcome: quorum.OutcomeMismatch, Clean: true, Server: s.seen.Load().server,
		Reason: fmt.Sprintf("postgres store %s serves the sets %v, neither %v nor %v", s.member.Name, serves, from, to),
	}
}

func joinSets(sets []quorum.Fingerprint) string {
	var words []string
	for _, f := range sets {
		words = append(words, strconv.FormatInt(int64(f), 10))
	}
	return strings.Join(words, ",")
}

func parseSets(text string) ([]quorum.Fingerprint, error) {
	var sets []quorum.Fingerprint
	for word := range strings.SplitSeq(text, ",") {
		if word == "" {
			continue
		}
		n, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("invalid fingerprint %q in the record: %w", word, err)
		}
		sets = append(sets, quorum.Fingerprint(n))
	}
	return sets, nil
}
