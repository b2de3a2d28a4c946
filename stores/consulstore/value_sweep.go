package consulstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Consul cannot filter or page a listing, so a client that looks for expired values would download all permanent ones
// too. A value that expires therefore has an entry in an index, such as :expiry/020850/NAME/text for the 20,850th day
// since 1970, and a cleanup reads only the days that have begun. One transaction writes the value and its entry, so they
// have the same ModifyIndex for as long as the entry describes the value.
const (
	stepsPerDay  = int64(24 * time.Hour / core.StepPeriod)
	indexedSteps = 365 * stepsPerDay // a value that lasts longer counts as permanent
	// cleanupsPerScan is how rarely a cleanup reads all values, to find those without an entry, such as an earlier release's.
	cleanupsPerScan = 256
)

// dayDir returns the directory of the index for the day of a step. These directories sort by day.
func dayDir(step int64) string { return fmt.Sprintf("%s%06d/", expiryDir, step/stepsPerDay) }

// reindex returns the operations that move the entry of a value whose last step changes from oldEnd to end.
func (s *Store) reindex(name string, record *recordValue, oldEnd, end int64) (ops api.TxnOps) {
	key := strings.TrimPrefix(valueDir(name), valuesDir) + valuePart
	// The entry is deleted even within a day, because Consul keeps the ModifyIndex if a write changes nothing.
	if oldEnd > 0 && oldEnd-record.Step <= indexedSteps {
		ops = append(ops, s.op(api.KVDelete, dayDir(oldEnd)+key))
	}
	if end-record.Step <= indexedSteps {
		ops = append(ops, s.opAt(api.KVSet, dayDir(end)+key, 0, encode(lockValue{End: end})))
	}
	return ops
}

// CleanTexts implements [modelstore.ValueServer].
func (s valueServer) CleanTexts() {
	s.cleaner.Start(sweepLimit, func(ctx context.Context) { _ = s.cleanValues(ctx, rand.N(cleanupsPerScan) == 0) })
}

// cleanValues deletes the expired values in the index or, with scan, all. It stops at the first error, because the
// next round retries.
func (s *Store) cleanValues(ctx context.Context, scan bool) error {
	snap, err := s.read(ctx, "")
	if err != nil {
		return err
	}
	step := snap.record.Step
	if scan {
		return s.deleteExpired(ctx, valuesDir, step)
	}
	days, err := s.listKeys(ctx, s.prefix+expiryDir, "/")
	for _, day := range days {
		if day = strings.TrimPrefix(day, s.prefix); err == nil && day <= dayDir(step) {
			err = s.deleteExpired(ctx, day, step)
		}
	}
	return err
}

// deleteExpired deletes the values that ended before step. dir is valuesDir or a day of the index.
func (s *Store) deleteExpired(ctx context.Context, dir string, step int64) error {
	pairs, err := s.listPairs(ctx, s.prefix+dir)
	if err != nil {
		return err
	}
	var deletes []*txn
	for _, pair := range pairs {
		var text lockValue
		if decode(pair.Key, pair.Value, &text) != nil || text.End >= step {
			continue
		}
		// An entry has its own transaction, so that it is deleted even if its value has changed.
		for _, parent := range slices.Compact([]string{valuesDir, dir}) {
			key := parent + strings.TrimPrefix(pair.Key, s.prefix+dir)
			deletes = append(deletes, &txn{kind: minorTxn, dir: key, ops: api.TxnOps{s.opAt(api.KVDeleteCAS, key, pair.ModifyIndex, nil)}})
		}
	}
	return s.executeAll(ctx, deletes)
}
