package main

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum"
)

// call is one use of a primitive that is not a service.
type call struct {
	process  *process
	claim    claim
	job      string // the tick of Once or the cache key of singleflight
	workTime time.Duration
	giveUp   giveUp
	patience time.Duration

	granted time.Time // zero if the call has not held the lock
}

// lock is a Lease, a Group or a Slot.
type lock interface {
	Context() context.Context
	Release(context.Context) error
}

func (c *call) execute() {
	p, began := c.process, time.Now()
	result := shed
	if p.pending.Add(1) <= maxPending {
		result = classify(c.invokeWithPatience())
	}
	p.pending.Add(-1)
	if p.crashed.Load() {
		return
	}
	if p.life.Err() != nil {
		result = unfinished
	}
	wait := time.Since(began)
	if !c.granted.IsZero() {
		wait = c.granted.Sub(began)
	}
	p.recorder.addCall(callRecord{began: began, wait: wait, result: result, impatient: c.giveUp != never})
}

func (c *call) invokeWithPatience() error {
	ctx, cancel := context.WithCancel(c.process.life)
	defer cancel()
	switch c.giveUp {
	case byCancel:
		defer time.AfterFunc(c.patience, cancel).Stop()
	case byDeadline:
		ctx, cancel = context.WithTimeout(ctx, c.patience)
		defer cancel()
	case byWait:
		return c.invoke(ctx, quorum.Wait(c.patience))
	}
	return c.invoke(ctx)
}

func (c *call) invoke(ctx context.Context, options ...quorum.Option) error {
	p, key := c.process, c.claim.keys[0]
	if c.claim.shared {
		options = append(options, quorum.Shared())
	}
	switch p.primitive {
	case do:
		return p.locks.Do(ctx, key, func(_ context.Context, l *quorum.Lease) error { return c.work(l) }, options...)
	case try:
		return c.workAndRelease(p.locks.TryAcquire(ctx, key))
	case readWrite:
		return c.workAndRelease(p.locks.Acquire(ctx, key, options...))
	case acquireAll:
		return c.workAndRelease(p.locks.AcquireAll(ctx, c.claim.keys, options...))
	case slots:
		return c.workAndRelease(p.semaphore().Acquire(ctx, options...))
	case trySlots:
		return c.workAndRelease(p.semaphore().TryAcquire(ctx))
	case once:
		return p.locks.Once(ctx, key, c.job, func(_ context.Context, l *quorum.Lease) error { return c.completeJob(l) }, options...)
	case flight:
		_, err := p.flights.Get(ctx, c.job)
		return err
	}
	panic("no call for the primitive " + p.primitive)
}

// work stops as soon as the lock is lost, so no fault excuses an overlap.
func (c *call) work(l lock) error {
	p := c.process
	if l.Context().Err() != nil {
		return context.Cause(l.Context())
	}
	c.granted = time.Now()
	leave := p.occupy(c.claim)
	defer leave()
	for left := c.workTime; left > 0; left = p.stallLeft() {
		select {
		case <-time.After(left):
		case <-p.life.Done():
			return p.life.Err()
		case <-l.Context().Done():
			return context.Cause(l.Context())
		}
	}
	return nil
}

func (c *call) workAndRelease(l lock, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(c.work(l), l.Release(context.Background()))
}

func (c *call) completeJob(l lock) error {
	if err := c.work(l); err != nil {
		return err
	}
	if _, again := c.process.completed.Swap(c.job, true); again {
		c.process.recorder.add(repeatedJobs, 1)
	}
	return nil
}

func (p *process) semaphore() *quorum.Slots {
	if p.newSlots {
		return must(p.locks.Slots(semaphoreKey, p.size))
	}
	return p.slots
}

func (p *process) loadEntry(_ context.Context, key string) (value, found bool, err error) {
	_, found = p.completed.Load(key)
	return found, found, nil
}

func (p *process) fillEntry(_ context.Context, key string, l *quorum.Lease) (bool, error) {
	fill := call{process: p, claim: exclusive(key), job: key, workTime: p.hold}
	return true, fill.completeJob(l)
}
