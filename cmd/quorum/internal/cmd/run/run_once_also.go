//go:build unix

package run

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/multilock"
)

// acquireTickAndKeys acquires the tick of --once and the keys of --also, if there are any.
//
// It waits for one of the two and then tries the other, and swaps them after each failure. It never
// waits while it holds a key, so jobs that name each other with --also cannot deadlock.
func (r *runFlags) acquireTickAndKeys(ctx context.Context, locker *quorum.Locker, key string, options []quorum.Option) (*onceLock, error) {
	also := slices.DeleteFunc(slices.Clone(r.also), func(other string) bool { return other == key })
	if len(also) == 0 {
		return r.acquireOnce(ctx, locker, key, options)
	}
	var once *onceLock
	var group *quorum.Group
	first := func(options []quorum.Option) (err error) {
		once, err = r.acquireOnce(ctx, locker, key, options)
		return err
	}
	second := func(options []quorum.Option) (err error) {
		group, err = locker.AcquireAll(multilock.OnlyCall(ctx), also, options...)
		return err
	}
	deadline, try := time.Now().Add(r.wait), append(slices.Clip(options), quorum.Wait(0))
	for swap := r.again; ; swap = !r.again { // --again reopens the tick, so it must come last
		if swap {
			first, second = second, first
		}
		once, group = nil, nil
		if err := first(options); err != nil {
			return nil, err
		}
		err := second(try)
		if err == nil {
			once.add(group)
			return once, nil
		}
		if once != nil {
			_ = once.Release(ctx) // otherwise the lease expires
		} else {
			_ = group.Release(ctx)
		}
		expired := r.waitLimited && !time.Now().Before(deadline)
		if expired || !r.waitsOut(err) || !delay.Sleep(ctx, rand.N(restartPause)) { // a random pause separates two jobs that swap in step
			return nil, err
		}
		if r.waitLimited {
			options = append(options, quorum.Wait(max(time.Until(deadline), 0)))
		}
	}
}
