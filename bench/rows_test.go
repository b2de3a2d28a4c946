//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// ttl is the TTL of all locks.
const ttl = 10 * time.Second

// row is one configuration of a lock library.
type row struct {
	name     string
	commands []string // the Redis commands that it sends, as named by INFO
	open     func(s *servers) locks
}

// These rows are quorum with each AskOrder.
var (
	inOrder   = quorumRow("quorum, InOrder", quorum.InOrder)
	firstRest = quorumRow("quorum, FirstThenRest", quorum.FirstThenRest)
	allAtOnce = quorumRow("quorum, AllAtOnce", quorum.AllAtOnce)
	byDefault = quorumRow("quorum", quorum.QuorumAtOnce)

	orders = []row{byDefault, inOrder, firstRest, allAtOnce}
)

func names(rows []row) (all []string) {
	for _, r := range rows {
		all = append(all, r.name)
	}
	return all
}

// locker adapts a Locker to the locks interface.
type locker struct{ *quorum.Locker }

func (l locker) acquire(ctx context.Context, key string) (held, error) {
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		return nil, err
	}
	return lease, nil
}

// quorumRow returns a row for quorum with stores opened from DSNs.
func quorumRow(name string, order quorum.Order) row {
	return row{name: name, commands: []string{"evalsha", "eval", "subscribe", "blpop"}, open: func(s *servers) locks {
		return locker{s.locker(quorum.AskOrder(order))}
	}}
}

// locker returns a Locker with separate connections to the Redis servers.
func (s *servers) locker(options ...quorum.Option) *quorum.Locker {
	s.tb.Helper()
	var dsns []string
	for i, addr := range s.addrs {
		dsns = append(dsns, fmt.Sprintf("redis://%s?name=node%d&allow_volatile=true", addr, i))
	}
	set, err := quorum.Open(s.tb.Context(), dsns, redisstore.Opener())
	if err != nil {
		s.tb.Fatal(err)
	}
	return s.initializedLocker(set, options...)
}

// initializedLocker returns a Locker for set. The first call for a set initializes its stores.
func (s *servers) initializedLocker(set quorum.Store, options ...quorum.Option) *quorum.Locker {
	s.tb.Helper()
	l, err := quorum.New(set, append([]quorum.Option{quorum.TTL(ttl)}, options...)...)
	if err != nil {
		s.tb.Fatal(err)
	}
	s.tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = l.Close(ctx) // a server may be down by now
	})
	if !slices.Contains(s.initialized, set.Name()) {
		if err := l.Init(s.tb.Context()); err != nil {
			s.tb.Fatal(err)
		}
		s.initialized = append(s.initialized, set.Name())
	}
	return l
}

// keys returns lock names that are unique to a row and a round, so that canceled
// waiters cannot affect another sample. All rows get names of the same length.
func keys(r row, round int, fresh bool) func(worker, cycle int) string {
	prefix := fmt.Sprintf("%08x:%03d:", crc32.ChecksumIEEE([]byte(r.name)), round)
	if fresh {
		return func(worker, cycle int) string { return fmt.Sprintf("%s%04d:%06d", prefix, worker, cycle) }
	}
	var used []string
	for w := range 1024 {
		used = append(used, fmt.Sprintf("%s%04d", prefix, w))
	}
	return func(worker, _ int) string { return used[worker] }
}

// untilHeld retries an acquisition for libraries that give up after some attempts.
func untilHeld(ctx context.Context, try func() error, retryable func(error) bool) error {
	for {
		err := try()
		if err == nil || ctx.Err() != nil || !retryable(err) {
			return errors.Join(err, ctx.Err())
		}
	}
}
