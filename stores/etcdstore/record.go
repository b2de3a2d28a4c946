package etcdstore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// The record is the one key that all locks share. It holds the accepted quorum configurations, the state of the
// quarantine and the step, a high-water mark for tokens. The model expects a server clock for the last two, but etcd
// exposes none. A quarantine of 30 s is therefore a key with a lease of 30 s, and the step follows the clients'
// clocks.

// quarantineName returns the public name of a quarantine, which is the ID of its lease. The server
// never reuses lease IDs.
func quarantineName(lease int64) string { return strconv.FormatInt(lease, 16) }

// ReadStep implements [quorum.HighWater].
func (s *Store) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	r.Key = ""
	p, err := s.run(ctx, modelstore.Request(core.ReadStep, &r))
	if err != nil {
		return quorum.Step{}, s.member.Wrap(request.ReadStep, "", err)
	}
	read := p.response.Step
	step := quorum.Step{Step: read.Step, Base: read.Base, Clock: read.Clock, Over: read.Over, Left: p.response.Left, Server: p.before.server}
	if read.Quarantine != "" {
		step.Quarantine = quarantineName(p.before.quarantine)
		step.Overdue = s.overdue(ctx, p.recordAfter(), r.MaxTTL, r.Limit)
	}
	return step, nil
}

// Raise implements [quorum.HighWater].
func (s *Store) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	r.Key = ""
	req := modelstore.Request(core.Raise, &r)
	req.Raise = core.RaiseRequest(o)
	if _, err := s.run(ctx, req); err != nil {
		return s.member.Wrap(request.Raise, "", err)
	}
	return nil
}

// Serves implements [quorum.Membership].
func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	r.Key = ""
	p, err := s.run(ctx, modelstore.Request(core.ReadSets, &r))
	if err != nil {
		return nil, s.member.Wrap(request.ReadSets, "", err)
	}
	return modelstore.Served(p.response.Sets), nil
}

// Serve implements [quorum.Membership].
func (s *Store) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if len(from) > 2 || len(to) > 2 || len(to) == 0 {
		return s.member.Unsent(fmt.Errorf("%w: cannot switch to %d quorum configurations from %d: a store accepts one or two",
			quorum.ErrInvalidOption, len(to), len(from)))
	}
	r.Key = ""
	req := modelstore.Request(core.Serve, &r)
	req.Serve = &core.ServeRequest{From: modelstore.SetsOf(from), To: modelstore.SetsOf(to)}
	if _, err := s.run(ctx, req); err != nil {
		return s.member.Wrap(request.Serve, "", err)
	}
	return nil
}

// quarantineLeft replaces the model's upper bound for the remaining quarantine with the TTL of the
// quarantine's lease.
func (s *Store) quarantineLeft(ctx context.Context, p *plan) {
	if p.response.Left <= 0 || p.before.quarantineOver || p.quarantineBegins {
		return
	}
	if p.response.Outcome != core.Quarantined && p.response.Step.Quarantine == "" {
		return
	}
	reply, err := s.timeToLive(ctx, clientv3.LeaseID(p.before.quarantine))
	if err == nil { // otherwise the response keeps MaxTTL as an upper bound
		p.response.Left = min(p.response.Left, time.Duration(max(reply.TTL, 0)+1)*time.Second)
	}
}

// stopwatchLength is the TTL of the stopwatch's lease, in addition to twice MaxTTL.
const stopwatchLength = 30 * 24 * time.Hour

// overdue returns a lower bound of the time since the quarantine of r expired.
// Short-lived clients need it because none of them runs long enough to measure it.
//
// etcd exposes no clock, so the first client to ask starts a stopwatch: a key whose
// lease is never renewed. A leader election restarts the lease, which only lowers the
// result. Zero is always a safe result, so errors are not reported.
func (s *Store) overdue(ctx context.Context, r recordState, maxTTL, limit time.Duration) time.Duration {
	ctx, cancel, err := s.begin(ctx, limit/2)
	if err != nil {
		return 0
	}
	defer cancel()
	key := s.stopwatchKey()
	found, err := s.get(ctx, key)
	if err != nil {
		return 0
	}
	var revision int64
	for _, kv := range found.Kvs {
		revision = kv.ModRevision
		if quarantine, remaining, err := parseStopwatch(kv.Value); err == nil && quarantine == r.quarantine {
			if !r.quarantineOver {
				return 0
			}
			l, err := s.timeToLive(ctx, clientv3.LeaseID(kv.Lease))
			if err != nil {
				return 0
			}
			elapsed := l.GrantedTTL - l.TTL - 1 // the server rounds TTL down
			return time.Duration(max(elapsed-remaining, 0)) * time.Second
		}
	}
	remaining := seconds(maxTTL)
	if r.quarantineOver {
		remaining = 0
	}
	if l, err := s.grantLease(ctx, seconds(stopwatchLength+2*maxTTL)); err == nil {
		_, _ = s.transactRepeatedly(ctx, txn{
			compares: []clientv3.Cmp{s.recordUnchanged(&r), unchanged(key, revision)},
			then:     []clientv3.Op{clientv3.OpPut(key, formatStopwatch(r.quarantine, remaining), clientv3.WithLease(l.id))},
		})
	}
	return 0
}

// A transaction cannot read etcd's clock, so the record's step (the token high-water mark) follows
// the clients' clocks. It only increases. Clients with different clocks therefore settle on the
// later one instead of moving the step with every request.

// maxStepJump is the furthest that a client's clock can advance the step in one request: 56 days.
// A clock that is further ahead advances it by one step every five minutes. This bounds the effect
// of a wrong clock, while the step of a long-unused store still advances.
const maxStepJump = 1 << 14

// stepOf returns the step for a wall-clock time.
func stepOf(now model.Time) int64 { return int64(now) / int64(core.StepPeriod/time.Microsecond) }

// follow advances the step of r according to a client's clock.
func follow(r *model.Record, now model.Time) {
	switch ahead := stepOf(now) - r.Step; {
	case r.Standing == model.Missing || (ahead > 0 && ahead <= maxStepJump):
		r.Step, r.Moved = max(stepOf(now), 0), now
	case ahead > maxStepJump && now.Sub(r.Moved) >= core.StepPeriod:
		r.Step, r.Moved = r.Step+1, now
	}
}

// apply runs the model. The model would advance the step by the store's clock, which etcd lacks.
// Here the step advances only through follow, or when a counter outgrows it.
func apply(rec *model.Record, state *model.KeyState, req core.Request, now model.Time) core.Response {
	if req.Verb != core.Release {
		follow(rec, now)
	}
	step, moved := rec.Step, rec.Moved
	rec.Moved = now
	reading := now
	if req.Verb == core.Raise && stepOf(now) > step+maxStepJump {
		reading = model.Time((step + 1) * int64(core.StepPeriod/time.Microsecond)) // as far as this clock may move it
		rec.Moved = reading
	}
	a := model.Apply(rec, state, req, reading)
	a.Step.Clock = min(a.Step.Clock, (step+1)<<core.StepBits) // as far as follow trusted this clock
	switch {
	case rec.Step == step:
		rec.Moved = moved
	case req.Verb == core.Acquire || req.Verb == core.Extend: // a counter outgrew the step
		rec.Step, rec.Moved = max(step, state.Counter>>core.StepBits), now
	}
	return a
}
