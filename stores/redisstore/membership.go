package redisstore

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Serves implements [quorum.Membership]. For a cluster it reads the first
// partition only, which Serve changes last.
func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	replies, err := s.evalRecords(ctx, serves, &r, s.allPartitions()[:1], func(int) []any { return nil })
	if err != nil {
		return nil, err
	}
	f := replies[0].fields
	if f.reply == nil {
		return nil, nil
	}
	if f.word(0) != "serves" {
		return nil, s.parseRejection(serves, &r, f, replies[0].scripts)
	}
	var sets []quorum.Fingerprint
	all, _ := f.reply.([]any)
	for i := 1; i < len(all); i++ {
		word := f.word(i)
		if word == noSet {
			continue
		}
		set, err := strconv.ParseUint(word, 16, 64)
		if err != nil {
			return nil, s.wrap(serves, "", fmt.Errorf("invalid fingerprint %q in the record", word))
		}
		sets = append(sets, quorum.Fingerprint(set))
	}
	return sets, f.err
}

// Serve implements [quorum.Membership]. While two sets are served, r.MaxTTL must be the longer of
// their MaxTTLs, or a client of one set could shorten a lease of the other.
func (s *Store) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if len(to) == 0 {
		return s.member.Unsent(fmt.Errorf("%w: a store must accept at least one quorum configuration", quorum.ErrInvalidOption))
	}
	before, err := setsOf(from)
	if err != nil {
		return s.member.Unsent(err)
	}
	after, err := setsOf(to)
	if err != nil {
		return s.member.Unsent(err)
	}
	// The first partition is updated last, so that after an interruption Serves still reports the
	// previous sets and the step is repeated.
	all := s.allPartitions()
	if err := s.serve(ctx, &r, all[1:], before, after); err != nil {
		return err
	}
	return s.serve(ctx, &r, all[:1], before, after)
}

// serve replaces the sets of partitions.
//
// Partitions that have diverged are updated too, if [core.ServeRequest.ForShard] allows it and the first
// partition shows, after they have been read, that the request is still current.
func (s *Store) serve(ctx context.Context, r *quorum.Request, ps []*partition, from, to core.Fingerprints) error {
	args := serveArgs(from, to)
	replies, err := s.evalRecords(ctx, serve, r, ps, func(int) []any { return args })
	if err != nil {
		return err
	}
	rejection := s.firstRejection(serve, r, replies)
	if rejection == nil || ps[0] == s.allPartitions()[0] {
		return rejection
	}
	var diverged []*partition
	var found []core.Fingerprints
	for i, reply := range replies {
		if reply.reply == int64(1) {
			continue
		}
		sets, ok := request.ParseSets(reply.word(6))
		if reply.word(6) == noSet {
			sets, ok = core.Fingerprints{}, true
		}
		switch action := (core.ServeRequest{From: from, To: to}).ForShard(sets); {
		case !ok || reply.word(0) != "mismatch" || action == core.ShardReject:
			return rejection
		case action == core.ShardUpdate:
			diverged, found = append(diverged, ps[i]), append(found, sets)
		}
	}
	served, err := s.Serves(ctx, *r)
	if err != nil {
		return err
	}
	if current, err := setsOf(served); err != nil || current != from {
		return rejection
	}
	if replies, err = s.evalRecords(ctx, serve, r, diverged, func(i int) []any { return serveArgs(found[i], to) }); err != nil {
		return err
	}
	return s.firstRejection(serve, r, replies)
}

// noSet stands for a missing set in records and scripts.
const noSet = "-"

// serveArgs returns the arguments of the serve script.
func serveArgs(from, to core.Fingerprints) []any {
	args := []any{noSet, noSet, noSet, noSet}
	for i, sets := range []core.Fingerprints{to, from} {
		for j, set := range sets.All() {
			args[2*i+j] = quorum.Fingerprint(set).String()
		}
	}
	return args
}

// setsOf converts up to two distinct fingerprints.
func setsOf(fingerprints []quorum.Fingerprint) (core.Fingerprints, error) {
	var sets []uint64
	for _, f := range slices.Compact(slices.Sorted(slices.Values(fingerprints))) {
		sets = append(sets, uint64(f))
	}
	if len(sets) > 2 {
		return core.Fingerprints{}, fmt.Errorf("%w: a store accepts at most two quorum configurations, got %d", quorum.ErrInvalidOption, len(sets))
	}
	return core.FingerprintsOf(sets...), nil
}
