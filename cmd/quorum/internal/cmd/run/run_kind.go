//go:build unix

package run

import (
	"context"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// surveyStores returns the status of each store. Any key shows that, so it inspects the one that
// reveals whether others use key as a semaphore while this process uses it as a lock, or the reverse,
// and warns if they do.
func (r *runFlags) surveyStores(ctx context.Context, s *session.Session, key string) []quorum.StoreStatus {
	other, usage := session.SlotLockKey(key, 1), "with"
	if r.slots > 0 {
		other, usage = key, "without"
	}
	status, err := s.Inspect(ctx, other)
	if err != nil { // the key is too long to have slots
		return s.StoreStatuses(ctx)
	}
	if status.Verdict == quorum.VerdictHeld {
		layout.Message(s.Reporter.Stderr, "warning: %q is also in use %s --slots, and a lock and a semaphore do not exclude each other; "+
			"use the same --slots for all clients of the key", key, usage)
	}
	return status.Stores
}
