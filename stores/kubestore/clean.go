package kubestore

import (
	"context"
	"math/rand/v2"
	"time"

	coordination "k8s.io/api/coordination/v1"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A lock's Lease outlives its votes, because it holds the token counter. A program that locks a million order numbers
// would leave a million Leases, so clients delete idle ones. Tokens still increase, because a lock without a Lease
// continues from the record's high-water mark, and a Lease is deleted only after that mark has passed its counter.

// verbClean names the operation in the errors of Clean.
const verbClean request.Verb = "clean"

const (
	cleanLimit = time.Minute // for one round in the background
	// closeGrace is how long Close lets a round continue, so that short-lived clients make progress.
	closeGrace = 2 * time.Second
	// keysPerRound is the average number of new keys after which a client runs its extra round.
	keysPerRound = 32
)

// Clean deletes the Leases that no lock needs and returns their number. A Lease is not needed if
// this client sees no holder, and the key would start above all its earlier tokens without it. A
// Lease that changes concurrently is kept.
//
// A store that is in use cleans automatically about every five minutes, and more often if its
// clients are short-lived.
func (s *Store) Clean(ctx context.Context) (dropped int, err error) {
	next := ""
	for {
		list, err := s.list(ctx, "labelSelector", prefixLabel+"="+s.prefix, next)
		if err == nil {
			var n int
			n, err = s.cleanPage(ctx, list.Items)
			dropped += n
		}
		if err != nil {
			return dropped, s.remote.Wrap(verbClean, "", err)
		}
		next = list.Continue
		if next == "" {
			return dropped, nil
		}
	}
}

func (s *Store) cleanPage(ctx context.Context, leases []coordination.Lease) (dropped int, err error) {
	// Read the record before deleting a Lease. The high-water mark never decreases, so a client
	// that uses the key afterward starts at this mark or above.
	record := &snapshot{}
	if err := s.readRecord(ctx, record); err != nil || record.recordLease == nil || record.rolledBack {
		return 0, err
	}
	now := s.wall().UnixMicro()
	for i := range leases {
		o, err := newObject(&leases[i])
		if err != nil {
			return dropped, err
		}
		snap := *record
		name := o.lease.Annotations[nameKey]
		if leaseName(s.prefix, name) != o.lease.Name || s.addLock(&snap, name, o) != nil || !snap.idle(now) {
			continue
		}
		done, err := s.remove(ctx, o)
		if err != nil {
			return dropped, err
		}
		if done {
			dropped++
		}
	}
	return dropped, nil
}

// idle reports whether a lock no longer needs its Lease.
func (s *snapshot) idle(now int64) bool {
	return len(s.expiring()) == 0 && s.count.Number < s.record.Step<<core.StepBits && s.count.Keep <= now
}

// cleanAfterNewKey may start a round, at most once in the life of a client. The client that
// advances the high-water mark may exit before its round is complete, so the clients that create
// Leases share the remaining work.
func (s *Store) cleanAfterNewKey() {
	if rand.N(keysPerRound) == 0 && !s.cleanedExtra.Swap(true) {
		s.cleaner.Start(cleanLimit, s.cleanRound)
	}
}

// cleanRound cleans in the background. Errors do not affect locks, and the next round retries.
func (s *Store) cleanRound(ctx context.Context) { _, _ = s.Clean(ctx) }
