package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

const storyTTL = time.Minute

// stage is what the scenes of the story act on. Its clock moves only when a scene advances it, so a
// busy machine cannot expire a lease or end a quarantine. For the same reason, no scene may wait for a lock.
type stage struct {
	screen  *screen
	clock   clock.Manual
	guard   guard
	nodes   *nodes
	a, b, c *node
	lockers []*quorum.Locker // not closed yet

	open  func(context.Context) (quorum.Store, error)
	write func(token int64) (accepted bool)
}

func newStage(out io.Writer) *stage {
	s := &stage{screen: newScreen(out), write: new(database).write}
	s.nodes = startNodes(&s.clock, "a", "b", "c")
	s.a, s.b, s.c = s.nodes.list[0], s.nodes.list[1], s.nodes.list[2]
	s.open = s.nodes.open
	return s
}

// database is a resource that checks fencing tokens. Package fence has the same check, but would
// add net/http and database/sql to the demo's build.
type database struct{ highest int64 }

func (d *database) write(token int64) (accepted bool) {
	d.highest = max(d.highest, token)
	return token == d.highest
}

// say prints a result that has been checked.
func (s *stage) say(format string, args ...any) {
	s.screen.line("%s", wrap("   - ", fmt.Sprintf(format, args...)))
}

// locker returns a new Locker. One that had seen a store fail would query the stores in another order.
func (s *stage) locker(ctx context.Context) (*quorum.Locker, error) {
	store, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	l, err := quorum.New(store, quorum.WithClock(&s.clock), quorum.TTL(storyTTL), quorum.MaxTTL(storyTTL),
		quorum.CallLimit(sceneLimit), quorum.ReleaseLimit(sceneLimit))
	if err == nil {
		s.lockers = append(s.lockers, l)
	}
	return l, err
}

// closeLockers returns once no request of an earlier step can affect a later one.
func (s *stage) closeLockers(ctx context.Context) (err error) {
	for _, l := range s.lockers {
		err = errors.Join(err, l.Close(ctx))
	}
	s.lockers = nil
	return err
}

// attempt makes one attempt at the lock, and checks a lease against all earlier ones.
func (s *stage) attempt(ctx context.Context, worker int, options ...quorum.Option) (*quorum.Lease, error) {
	l, err := s.locker(ctx)
	if err != nil {
		return nil, err
	}
	lease, err := l.TryAcquire(ctx, lockKey, options...)
	if err != nil {
		return nil, fmt.Errorf("worker %d: %w", worker, err)
	}
	valid := s.guard.enter(lease)
	switch r := s.guard.report(); {
	case !valid:
		return nil, fmt.Errorf("worker %d: %w", worker, lease.Err())
	case r.overlaps > 0:
		return nil, fmt.Errorf("worker %d acquired the lock while another worker held it", worker)
	case r.outOfOrder > 0:
		return nil, fmt.Errorf("worker %d got token %d, which is not above the earlier tokens", worker, lease.Token())
	}
	return lease, nil
}

// acquire acquires the lock, which must be available.
func (s *stage) acquire(ctx context.Context, worker int) (*quorum.Lease, error) {
	lease, err := s.attempt(ctx, worker)
	if err == nil {
		s.say("worker %d acquired the lock, token %d, votes %s", worker, lease.Token(), voters(lease.Votes()))
	}
	return lease, err
}

// takeTurn acquires and releases the lock, and returns the stores' responses to the acquisition.
func (s *stage) takeTurn(ctx context.Context, worker int) ([]quorum.Vote, error) {
	lease, err := s.attempt(ctx, worker)
	if err != nil {
		return nil, err
	}
	votes := lease.Votes()
	if err := lease.Release(ctx); err != nil {
		return nil, err
	}
	s.say("worker %d acquired the lock, token %d, votes %s; released it", worker, lease.Token(), voters(votes))
	return votes, nil
}

// failToAcquire makes an attempt that must fail with want, and returns the stores' responses. It
// queries one store at a time, so that the attempt cannot end before store a has responded.
func (s *stage) failToAcquire(ctx context.Context, worker int, want error) ([]quorum.Vote, error) {
	_, err := s.attempt(ctx, worker, quorum.AskOrder(quorum.InOrder))
	var failed *quorum.OpError
	switch {
	case err == nil:
		return nil, fmt.Errorf("worker %d acquired the lock instead of failing with %q", worker, want)
	case errors.Is(err, want) && errors.As(err, &failed):
		return failed.Votes, nil
	}
	return nil, err
}

// inspectA returns the state of the lock in store a. Like any client, it ends a quarantine that has elapsed.
func (s *stage) inspectA(ctx context.Context) (quorum.State, error) {
	l, err := s.locker(ctx)
	if err != nil {
		return quorum.State{}, err
	}
	status, err := l.Inspect(ctx, lockKey)
	if err != nil {
		return quorum.State{}, err
	}
	return status.Stores[0].State, status.Stores[0].Err
}
