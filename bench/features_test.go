//go:build linux

package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// feature is an operation whose round trips are counted.
type feature struct {
	name string
	run  func() error
}

// featureCosts counts round trips by timing each feature on three servers with a delay that far exceeds
// its CPU time. It reports the lowest figures, which exclude first use and background renewals.
func featureCosts(b *testing.B, r *report) {
	const delay = 25 * time.Millisecond // in each direction
	s := start(b, 3, delay)
	roundTrip := s.roundTrip()
	out := &table{head: []string{"Operation", "Round trips", "Requests"}, labels: 1}
	for _, f := range features(b, s) {
		trips, requests := math.Inf(1), math.Inf(1)
		for range 1 + planned(3, 0).rounds {
			before, began := s.count(byDefault.commands), time.Now()
			if err := f.run(); err != nil {
				b.Fatalf("%s: %v", f.name, err)
			}
			trips = min(trips, micros(time.Since(began))/roundTrip)
			time.Sleep(4 * delay) // for the requests that the operation does not wait for
			requests = min(requests, s.between(before, byDefault.commands).commands)
		}
		out.add(f.name, whole(trips), whole(requests))
	}
	r.show("features", out)
}

func features(b *testing.B, s *servers) []feature {
	ctx, l, other := b.Context(), s.locker(quorum.TTL(time.Minute)), s.locker(quorum.TTL(time.Minute))
	checkpoints, errOwn := l.Acquire(ctx, "checkpoints")
	_, errOther := other.Acquire(ctx, "held")
	slots, errSlots := l.Slots("slots", 5)
	if err := errors.Join(errOwn, errOther, errSlots); err != nil {
		b.Fatal(err)
	}
	nothing := func(context.Context, *quorum.Lease) error { return nil }
	release := func(h held, err error) error {
		if err != nil {
			return err
		}
		return h.Release(ctx)
	}
	acquireAll := func(n int) error {
		keys := make([]string, n)
		for i := range keys {
			keys[i] = rand.Text()
		}
		return release(l.AcquireAll(ctx, keys))
	}
	return []feature{
		{"`Do`", func() error { return l.Do(ctx, rand.Text(), nothing) }},
		{"`TryAcquire` of a held lock", func() error {
			if _, err := l.TryAcquire(ctx, "held"); !errors.Is(err, quorum.ErrHeld) {
				return errors.Join(errors.New("want ErrHeld"), err)
			}
			return nil
		}},
		{"Read lock", func() error { return l.Do(ctx, rand.Text(), nothing, quorum.Shared()) }},
		{"Read lock and `Promote`", func() error {
			reader, err := l.Acquire(ctx, rand.Text(), quorum.Shared())
			if err != nil {
				return err
			}
			return release(reader.Promote(ctx))
		}},
		{"`AcquireAll`, 2 keys", func() error { return acquireAll(2) }},
		{"`AcquireAll`, 1,000 keys", func() error { return acquireAll(1000) }},
		{"Free slot of a semaphore", func() error { return release(slots.Acquire(ctx)) }},
		{"`Once`, first tick", func() error { return l.Once(ctx, rand.Text(), "1", nothing) }},
		{"`Once`, completed tick", func() error { return l.Once(ctx, "job", "1", nothing) }},
		{"`Lease.SetValue`", func() error { return checkpoints.SetValue(ctx, rand.Text()) }},
		{"`Lease.Value`", func() error { return errorOf(checkpoints.Value(ctx)) }},
		{"`Locker.Value`", func() error { return errorOf(l.Value(ctx, "checkpoints")) }},
		{"`Lookup`", func() error { return errorOf(l.Lookup(ctx, "held")) }},
		{"`Leader`", func() error { return errorOf(l.Leader(ctx, "held")) }},
		{"`Inspect`", func() error { return errorOf(l.Inspect(ctx, "held")) }},
		{"`Check`", func() error { return l.Check(ctx) }},
	}
}

func errorOf[T any](_ T, err error) error { return err }
