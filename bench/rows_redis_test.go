//go:build linux

package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	redsyncrueidis "github.com/go-redsync/redsync/v4/redis/rueidis"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidiscompat"
	"github.com/redis/rueidis/rueidislock"
)

// redsync contacts all servers concurrently, with one goroutine each. The tuned rows wait only for
// a majority, with a timeout of 500 ms per server. They retry after 20 to 60 ms, which performed
// best under contention.
var (
	redsyncPlain = row{name: "redsync", commands: redsyncCommands, open: func(s *servers) locks {
		return redsyncOver(s.pools())
	}}
	redsyncTuned = row{name: "redsync, tuned", commands: redsyncCommands, open: func(s *servers) locks {
		return redsyncOver(s.pools(), redsyncOptions...)
	}}
	redsyncRueidis = row{name: "redsync on rueidis, tuned", commands: redsyncCommands, open: func(s *servers) locks {
		var pools []redsyncredis.Pool
		for _, addr := range s.addrs {
			c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, DisableCache: true})
			if err != nil {
				s.tb.Fatal(err)
			}
			s.tb.Cleanup(c.Close)
			pools = append(pools, redsyncrueidis.NewPool(rueidiscompat.NewAdapter(c)))
		}
		return redsyncOver(pools, redsyncOptions...)
	}}

	redsyncCommands = []string{"set", "evalsha", "eval"}
	redsyncOptions  = []redsync.Option{
		redsync.WithFailFast(true),
		redsync.WithRetryDelayFunc(func(int) time.Duration { return 20*time.Millisecond + rand.N(40*time.Millisecond) }),
	}
)

// tuned returns the connection settings that redisstore uses for a DSN.
func tuned(addr string) *redis.Options {
	return &redis.Options{
		Addr: addr, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true,
		DialTimeout: time.Second, ReadTimeout: 2 * time.Second, WriteTimeout: 2 * time.Second,
	}
}

// client returns a go-redis client that is closed after the measurement.
func (s *servers) client(o *redis.Options) *redis.Client {
	c := redis.NewClient(o)
	s.tb.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *servers) pools() []redsyncredis.Pool {
	var pools []redsyncredis.Pool
	for _, addr := range s.addrs {
		pools = append(pools, redsyncgoredis.NewPool(s.client(tuned(addr))))
	}
	return pools
}

type redsyncLocks struct {
	*redsync.Redsync
	options []redsync.Option
}

func redsyncOver(pools []redsyncredis.Pool, options ...redsync.Option) locks {
	return redsyncLocks{redsync.New(pools...), append([]redsync.Option{redsync.WithExpiry(ttl)}, options...)}
}

func (r redsyncLocks) acquire(ctx context.Context, key string) (held, error) {
	m := r.NewMutex(key, r.options...)
	// redsync gives up after 32 attempts. Retry after any error.
	err := untilHeld(ctx, func() error { return m.LockContext(ctx) }, func(error) bool { return true })
	return redsyncHeld{m}, err
}

type redsyncHeld struct{ *redsync.Mutex }

func (h redsyncHeld) Release(ctx context.Context) error {
	if ok, err := h.UnlockContext(ctx); err != nil || !ok {
		return errors.Join(errors.New("redsync: unlock failed"), err)
	}
	return nil
}

// redislock supports one server. It is configured to retry every 5 ms.
var redislockRow = row{name: "redislock", commands: []string{"evalsha", "eval"}, open: func(s *servers) locks {
	return redislockLocks{redislock.New(s.client(tuned(s.addrs[0])))}
}}

type redislockLocks struct{ *redislock.Client }

func (r redislockLocks) acquire(ctx context.Context, key string) (held, error) {
	return r.Obtain(ctx, key, ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(5 * time.Millisecond)})
}

// rueidislock is configured with one key per lock; its default is two of three keys on the same
// server. It notifies waiters through client-side caching.
var rueidislockRow = row{name: "rueidislock", commands: []string{"evalsha", "eval"}, open: func(s *servers) locks {
	l, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: s.addrs[:1]}, KeyMajority: 1, KeyValidity: ttl,
	})
	if err != nil {
		s.tb.Fatal(err)
	}
	s.tb.Cleanup(l.Close)
	return rueidisLocks{l}
}}

type rueidisLocks struct{ rueidislock.Locker }

func (r rueidisLocks) acquire(ctx context.Context, key string) (held, error) {
	_, release, err := r.WithContext(ctx, key)
	return rueidisHeld(release), err
}

type rueidisHeld context.CancelFunc

func (h rueidisHeld) Release(context.Context) error { h(); return nil }
