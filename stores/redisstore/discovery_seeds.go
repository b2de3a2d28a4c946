package redisstore

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file speeds up the search for a Cluster's first slot map (see discovery.go) on a client that the store owns. A
// client cannot tell a silent seed, or configured address, from a distant one: a short timeout would fail on distant
// seeds, and a long one would stall on a silent seed. Queries therefore overlap. For example, if A has not responded
// after 50 ms, its query stays open and B is queried too. A hook gives go-redis the response that arrives first, when
// it next asks that seed.

const (
	// seedInterval is how long a seed has to respond before the next one is queried as well.
	seedInterval = 50 * time.Millisecond
	// seedRetryInterval paces the connections to a seed that is down while the others are silent.
	seedRetryInterval = 250 * time.Millisecond
)

// seedQueries lets a query for the slot map outlast the attempt that sent it, and gives its response
// to a later attempt. A silent seed therefore costs seedInterval, and a distant one is not interrupted.
// A query that outlasts the discovery returns its connection to the pool, so that a discovery that follows a
// cancellation needs no handshake.
//
// go-redis still interprets the response and does all reloads. Its option ClusterSlots would instead turn
// off the reloads from nodes other than the seeds, and the completion of addresses without a host or port.
//
// Only the goroutine that makes the attempts uses a seedQueries. go-redis calls hooks on that goroutine.
type seedQueries struct {
	load     func(context.Context) error
	untried  map[string]bool // the seeds that have had no query
	queries  map[seedQueryID]*seedQuery
	finished chan *seedQuery
	unread   *seedQuery // finished, but not yet given to go-redis
}

// seedQueryID includes the command, because go-redis falls back from CLUSTER SHARDS to CLUSTER SLOTS.
type seedQueryID struct{ addr, command string }

type seedQuery struct {
	id    seedQueryID
	conn  *redis.Conn // reserves a connection of the seed's pool until Close
	cmd   redis.Cmder
	ended time.Time // zero until cmd has the result
}

// worthRepeating reports whether the connection failed so long ago that the seed may have recovered.
func (q *seedQuery) worthRepeating() bool {
	return !q.ended.IsZero() && !responded(q.cmd.Err()) && time.Since(q.ended) > seedRetryInterval
}

func newSeedQueries(seeds []string, load func(context.Context) error) *seedQueries {
	s := &seedQueries{load: load, untried: map[string]bool{}, queries: map[seedQueryID]*seedQuery{}, finished: make(chan *seedQuery)}
	for _, addr := range seeds {
		s.untried[addr] = true
	}
	return s
}

// attempt runs one load, and abandons it at the first seed whose result is missing. It does so by
// cancellation, so that go-redis does not fail other callers that share the load.
func (s *seedQueries) attempt(ctx context.Context) (abandoned bool, err error) {
	attempt, abandon := context.WithCancel(ctx)
	defer abandon()
	var intercept seedInterceptor = func(seed *seedHook, cmd redis.Cmder) (redis.Cmder, error) {
		result := s.result(ctx, seed, cmd)
		if result == nil {
			abandon()
			return nil, attempt.Err()
		}
		return result, result.Err()
	}
	err = s.load(context.WithValue(attempt, seedInterceptorKey{}, intercept))
	return err != nil && attempt.Err() != nil, err
}

// result returns a copy of cmd with the seed's result, or nil if there is none yet. It waits only after
// sending a query, or if an attempt that starts with another seed could make no progress either.
func (s *seedQueries) result(ctx context.Context, seed *seedHook, cmd redis.Cmder) redis.Cmder {
	id := seedQueryID{seed.node.Options().Addr, cmd.FullName()}
	q := s.queries[id]
	switch {
	case s.unread != nil:
	case q == nil || q.worthRepeating():
		q = &seedQuery{id: id, conn: seed.node.Conn(), cmd: cmd.Clone()}
		s.start(ctx, q)
		s.await(ctx)
	case q.ended.IsZero() && len(s.untried) == 0:
		s.await(ctx)
	}
	if q == nil || q.ended.IsZero() {
		return nil
	}
	if q == s.unread {
		s.unread = nil
	}
	return q.cmd
}

func (s *seedQueries) start(ctx context.Context, q *seedQuery) {
	s.queries[q.id] = q
	delete(s.untried, q.id.addr)
	go func() { // ends with a response, the read timeout, the deadline of ctx or Close
		// After a cancellation, go-redis would finish the dial and add the connection to the pool.
		deadline, _ := ctx.Deadline()
		detached, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
		_ = q.conn.Process(detached, q.cmd) // cmd records the error
		select {
		case s.finished <- q:
		case <-ctx.Done():
			_ = q.conn.Close()
		}
	}()
}

// await waits up to seedInterval for the result of any query. A query that times out is dropped, so that
// a later attempt repeats it.
func (s *seedQueries) await(ctx context.Context) {
	timeout := time.After(seedInterval)
	for {
		select {
		case q := <-s.finished:
			_ = q.conn.Close() // returns a working connection to the pool
			if isTimeout(q.cmd.Err()) {
				delete(s.queries, q.id)
				continue
			}
			q.ended, s.unread = time.Now(), q
		case <-timeout:
		case <-ctx.Done():
		}
		return
	}
}

// seedInterceptor returns a command of the same type as cmd that has the response of the seed.
type seedInterceptor func(seed *seedHook, cmd redis.Cmder) (redis.Cmder, error)

type seedInterceptorKey struct{}

// seedHook passes a node's queries for the slot map to the seedInterceptor of their context, if any.
type seedHook struct {
	commandHook
	node *redis.Client
}

func (h *seedHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch cmd := cmd.(type) {
		case *redis.ClusterShardsCmd:
			return querySeed(ctx, h, cmd, next)
		case *redis.ClusterSlotsCmd:
			return querySeed(ctx, h, cmd, next)
		}
		return next(ctx, cmd)
	}
}

type slotMapCmd[T any] interface {
	redis.Cmder
	Val() T
	SetVal(T)
}

func querySeed[T any](ctx context.Context, seed *seedHook, cmd slotMapCmd[T], send redis.ProcessHook) error {
	intercept, ok := ctx.Value(seedInterceptorKey{}).(seedInterceptor)
	if !ok {
		return send(ctx, cmd)
	}
	result, err := intercept(seed, cmd)
	if err == nil {
		cmd.SetVal(result.(slotMapCmd[T]).Val())
	}
	return err
}
