// Package kubemw backs the leader election of Kubernetes operators with a Locker, to elect one
// leader across several clusters or without a Kubernetes API server.
//
//	manager, err := ctrl.NewManager(config, ctrl.Options{
//		LeaderElection:                      true,
//		LeaderElectionResourceLockInterface: kubemw.LeaderLock(locks, "invoices-operator", identity),
//	})
package kubemw

import (
	"context"
	"fmt"
	"math"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw/kubemw/internal/candidate"
)

// LeaderLock returns a lock on key for a single client-go [leaderelection.LeaderElector], as also
// used by controller-runtime. identity must be unique to this process, such as the host name with
// a random suffix. The elector's LeaseDuration is rounded down to whole seconds, and must be between
// one second and [quorum.MaxTTL]. Otherwise nobody is elected, and the elector logs an error that says so.
//
// The elector uses its own timers, and steps down RetryPeriod plus RenewDeadline after the response
// to its last successful renewal. A renewal that takes more than a second therefore counts only if
// the lease still lasts that long. With the default timers, a leader steps down if all responses take
// more than 2.8 seconds. LeaseDuration should exceed the sum of the two timers by a few seconds. If it
// leaves less than a second, renewals request a longer lease, provided that MaxTTL allows it.
//
// A leader whose lock is forced, or expires during a process pause, keeps working for up to that sum
// and may overlap with its successor. Use [quorum.Locker.Elect] for work that must stop as soon as
// the lock is lost.
//
// To release the lease, close the Locker after the elector has returned and the leader's work has
// stopped. The elector's ReleaseOnCancel does not wait for that work.
//
// [leaderelection.LeaderElector]: https://pkg.go.dev/k8s.io/client-go/tools/leaderelection
func LeaderLock(locks *quorum.Locker, key, identity string) resourcelock.Interface {
	return &leaderLock{candidate: candidate.Candidate{Locks: locks, Key: key, Identity: identity}}
}

// leaderLock is not safe for concurrent use; the elector calls it sequentially.
type leaderLock struct {
	candidate candidate.Candidate
	record    resourcelock.LeaderElectionRecord // as the elector last wrote it
}

// Get returns the current leader.
func (l *leaderLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	leader, err := l.candidate.Leader(ctx)
	switch {
	case err != nil:
		return nil, nil, err
	case leader == nil:
		return nil, nil, apierrors.NewNotFound(schema.GroupResource{Resource: "lock"}, l.candidate.Key)
	case leader.Self:
		record := l.record
		return &record, []byte(record.RenewTime.String()), nil
	}
	// Only the stores may expire this lease, never the elector's clock.
	record := resourcelock.LeaderElectionRecord{HolderIdentity: leader.Identity, LeaseDurationSeconds: math.MaxInt32}
	return &record, []byte(leader.Identity), nil
}

// Create acquires the lock after Get found it free.
func (l *leaderLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if err := l.candidate.Acquire(ctx, duration(record)); err != nil {
		return err
	}
	l.record = record
	return nil
}

// Update extends the lease, or releases it if the record has no holder.
func (l *leaderLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if record.HolderIdentity == "" {
		return l.candidate.Release(ctx)
	}
	if err := l.candidate.Extend(ctx, duration(record)); err != nil {
		return err
	}
	l.record = record
	return nil
}

func duration(record resourcelock.LeaderElectionRecord) time.Duration {
	return time.Duration(record.LeaseDurationSeconds) * time.Second
}

// RecordEvent tracks the start and end of the elector's term.
func (l *leaderLock) RecordEvent(event string) { l.candidate.Leads = event == "became leader" }

func (l *leaderLock) Identity() string { return l.candidate.Identity }

func (l *leaderLock) Describe() string { return fmt.Sprintf("quorum lock %q", l.candidate.Key) }
