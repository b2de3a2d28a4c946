//go:build unix

package acceptance

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// BasicOperations tests the common operations on an unused server: it initializes the store, acquires,
// renews, inspects, awaits and releases a lock, and runs a job once. open must return a store with
// a new client that has only the documented permissions.
func BasicOperations(t *testing.T, open func() quorum.Store) {
	t.Helper()
	waits := make(chan struct{}, 100)
	observe := quorum.Observe(func(e quorum.Event) {
		switch e.Kind {
		case quorum.EventWaiting:
			waits <- struct{}{}
		case quorum.EventAdvice, quorum.EventStoreFailed:
			t.Errorf("%v of store %s: %v", e.Kind, e.Store, e.Err)
		}
	})
	first, second := open(), open()
	options := append(slices.Clone(longTimeouts), observe)
	locks, others := Locker(t, first, options...), Locker(t, second, options...)
	Initialize(t, locks)
	lease, err := locks.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Extend(t.Context(), time.Minute); err != nil {
		t.Error(err)
	}
	Await(t, "another client to see the holder", func() bool {
		status, err := others.Inspect(t.Context(), "k")
		return err == nil && status.Verdict == quorum.VerdictHeld
	})
	watcher, _ := quorum.As[quorum.Watcher](second)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watches := false
	if err := watcher.Watch(ctx, quorum.Request{Key: "k"}, func(quorum.Wake) { watches = true; cancel() }); err != nil || !watches {
		t.Errorf("watch: %v, established: %v", err, watches)
	}
	waited := make(chan error, 1)
	go func() { // ends with the wait
		next, err := others.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute))
		if err == nil {
			err = next.Release(context.WithoutCancel(t.Context()))
		}
		waited <- err
	}()
	<-waits
	if first.Limits().Queues {
		Await(t, "the waiter to appear in the queue", func() bool {
			status, err := locks.Inspect(t.Context(), "k")
			return err == nil && status.Stores[0].State.Waiting == 1
		})
	}
	if err := errors.Join(lease.Release(t.Context()), <-waited); err != nil {
		t.Error(err)
	}
	if store := AwaitWritable(t, locks).Stores[0]; store.ProbeErr != nil {
		t.Errorf("the write probe is not permitted: %v", store.ProbeErr)
	}
	runs := 0
	for _, l := range []*quorum.Locker{locks, others} {
		if err := l.Once(t.Context(), "job", "2026-12-23", func(context.Context, *quorum.Lease) error { runs++; return nil }); err != nil {
			t.Error(err)
		}
	}
	if runs != 1 {
		t.Errorf("Once ran the job %d times, want 1", runs)
	}
}

// CollectErrors sends every kind of request to an unused store, and returns the errors and the
// store's advice.
func CollectErrors(t *testing.T, s quorum.Store) string {
	t.Helper()
	const ttl = 10 * time.Minute
	ctx := t.Context()
	r := quorum.Request{Key: "k", Owner: Owner(), TTL: ttl, MaxTTL: ttl, Limit: 20 * time.Second, Set: 1, Label: "tester"}
	var all []error
	note := func(err error) { all = append(all, err) }
	if high, ok := quorum.As[quorum.HighWater](s); ok {
		step, err := high.ReadStep(ctx, r)
		note(err)
		if step.Quarantine != "" {
			note(high.Raise(ctx, r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true}))
		}
	}
	for _, mode := range []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared} {
		r.Mode, r.Owner = mode, Owner()
		_, err := s.Acquire(ctx, r)
		note(err)
		if err == nil {
			_, err = s.Extend(ctx, r)
			note(err)
		}
		if lister, ok := quorum.As[quorum.Lister](s); ok {
			_, err := lister.List(ctx, r, "")
			note(err)
		}
		if inspector, ok := quorum.As[quorum.Inspector](s); ok {
			_, err := inspector.Inspect(ctx, r)
			note(err)
		}
		if err := s.Release(ctx, r); !errors.Is(err, quorum.ErrNotHeld) {
			note(err)
		}
	}
	if values, ok := quorum.As[quorum.ValueStore](s); ok {
		r.Keep = ttl
		_, _, err := values.SwapValue(ctx, r, "", "text")
		note(err)
	}
	if watcher, ok := quorum.As[quorum.Watcher](s); ok {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		note(watcher.Watch(limited, r, func(quorum.Wake) { cancel() }))
	}
	if adviser, ok := quorum.As[quorum.Adviser](s); ok {
		for _, text := range adviser.Advice() {
			note(errors.New(text))
		}
	}
	if err := errors.Join(all...); err != nil {
		return err.Error()
	}
	return ""
}

// MutualTLS tests a store whose server requires mutual TLS.
type MutualTLS struct {
	Opener quorum.Opener
	// Good is a valid DSN for an unused server.
	Good string
	// Bad maps DSNs that must fail to a substring of the expected error.
	Bad map[string]string
}

// Run checks that a lock can be acquired with Good but not with Bad.
func (s MutualTLS) Run(t *testing.T) {
	t.Helper()
	l := s.open(t, s.Good)
	Initialize(t, l)
	Cycle(t, l, "k")
	for dsn, want := range s.Bad {
		bad, matched := s.open(t, dsn), false
		for try := 0; try < 20 && !matched; try++ { // the connection sometimes closes before the TLS alert arrives
			_, err := bad.TryAcquire(t.Context(), "k")
			if err == nil {
				t.Fatalf("%s: TryAcquire succeeded, want an error", dsn)
			}
			if !errors.Is(err, quorum.ErrNoQuorum) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s: %v; want ErrNoQuorum on one line", dsn, err)
			}
			matched = strings.Contains(err.Error(), want)
			if !matched {
				t.Logf("%s: %v; want %q", dsn, err, want)
			}
		}
		if !matched {
			t.Errorf("%s: no error contains %q", dsn, want)
		}
	}
}

// open returns a Locker with a long call timeout, so that a timeout does not hide the real error.
func (s MutualTLS) open(t *testing.T, dsn string) *quorum.Locker {
	t.Helper()
	set, err := quorum.Open(t.Context(), []string{dsn}, s.Opener)
	if err != nil {
		t.Fatal(err)
	}
	return Locker(t, set, quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(20*time.Second))
}
