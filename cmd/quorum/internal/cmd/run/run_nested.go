//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

const (
	// waitSuffix names the shared lock with which the nested waiters of a semaphore find each other.
	waitSuffix = "#wait"
	// waitLabel is followed by the numbers of the slots inside which a waiter runs.
	waitLabel = "nested in slots "
	// deadlockCheckInterval is the time between two checks of a nested wait.
	deadlockCheckInterval = time.Second
)

// deadlockError reports that a nested quorum run would wait for an enclosing one.
type deadlockError struct{ key, detail string }

func (e *deadlockError) Error() string {
	return fmt.Sprintf("%q is held by an enclosing quorum run%s, so waiting would deadlock; use a different key, or remove the nested quorum run", e.key, e.detail)
}

// heldEntries returns the entries of heldVariable that name this process as the holder of key.
func heldEntries(s *session.Session, key string) (entries []string) {
	for _, prefix := range entryPrefixes(s, key) {
		entries = append(entries, prefix+strconv.Itoa(os.Getpid()))
	}
	return entries
}

// entryPrefixes returns a lock's entries in heldVariable, up to the ID of the process. The same key in
// different stores is a different lock, but other credentials lead to the same one. So does the same file
// after a membership change, which is why stores from a file have a second entry.
func entryPrefixes(s *session.Session, key string) []string {
	prefix := func(identity ...string) string {
		stores := fnv.New64a()
		for _, line := range identity {
			fmt.Fprintln(stores, line)
		}
		return fmt.Sprintf("pid:%x:%s:", stores.Sum64(), url.QueryEscape(key))
	}
	prefixes := []string{prefix(slices.Sorted(slices.Values(s.Set.Live().Identities()))...)}
	if source, inFile := s.Sources["stores"]; inFile {
		prefixes = append(prefixes, prefix(source.Path, source.Resource))
	}
	return prefixes
}

// enclosingPIDs returns the processes that have acquired key for the enclosing runs.
func enclosingPIDs(s *session.Session, key string) (pids []string) {
	for _, prefix := range entryPrefixes(s, key) {
		for entry := range strings.FieldsSeq(os.Getenv(heldVariable)) {
			if pid, ok := strings.CutPrefix(entry, prefix); ok {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// stillEnclosed reports whether the stores show that an enclosing quorum run holds key. A background
// process keeps heldVariable after that run has ended. known is false if too few stores respond.
func stillEnclosed(ctx context.Context, s *session.Session, key string, onlyWriters bool) (enclosed, known bool) {
	pids := enclosingPIDs(s, key)
	if len(pids) == 0 {
		return false, true
	}
	status, err := s.Inspect(writeprobe.Skip(ctx), key)
	if err != nil {
		return false, false
	}
	votes := slices.DeleteFunc(session.HolderVotes(status), func(h quorum.Holder) bool { return onlyWriters && h.Mode != quorum.ModeExclusive })
	enclosed = slices.ContainsFunc(votes, func(h quorum.Holder) bool { return slices.Contains(pids, display.LabelPID(h.Label)) })
	return enclosed, enclosed || status.Verdict != quorum.VerdictUnknown
}

// lockKeys returns the keys of all locks that the flags may acquire.
func (r *runFlags) lockKeys(key string) (keys []string) {
	if r.slots == 0 {
		return append([]string{key}, r.also...)
	}
	for number := 1; number <= r.slots; number++ {
		keys = append(keys, session.SlotLockKey(key, number))
	}
	return keys
}

// waitsOut reports whether the flags ask for another attempt after err, if there is time left.
func (r *runFlags) waitsOut(err error) bool {
	if errors.Is(err, quorum.ErrNoQuorum) {
		return !r.failOnOutage
	}
	return errors.Is(err, quorum.ErrHeld) || errors.Is(err, context.DeadlineExceeded) // a wait may end before it meets a holder
}

// acquireChecked is like acquire, but returns a [*deadlockError] instead of waiting for an enclosing
// quorum run. As long as such a run may hold one of the keys, it waits in short rounds.
func (r *runFlags) acquireChecked(ctx context.Context, s *session.Session, key string) (session.Lock, error) {
	if os.Getenv(heldVariable) == "" {
		return r.acquire(ctx, s.Locker, key)
	}
	mayBeEnclosed := func(key string) bool {
		enclosed, known := stillEnclosed(ctx, s, key, false)
		return enclosed || !known
	}
	deadline := time.Now().Add(r.wait)
	round := *r
	round.waitLimited, round.wait = true, 0
	var announced *quorum.Lease
	defer func() { _ = announced.Release(ctx) }() // otherwise it expires
	for slices.ContainsFunc(r.lockKeys(key), mayBeEnclosed) {
		next := time.Now().Add(round.wait)
		held, err := round.acquire(ctx, s.Locker, key)
		contended := errors.Is(err, quorum.ErrHeld)
		if ctx.Err() != nil || !r.waitsOut(err) {
			return held, err
		}
		var deadlock error
		if op := (*quorum.OpError)(nil); contended && r.slots > 0 {
			announced, deadlock = checkSlots(ctx, s, key, r.slots, announced)
		} else if contended && errors.As(err, &op) {
			for _, key := range r.lockKeys(key) { // the holder of op.Key may be waiting for another of the keys
				// If both runs read the contended key, a writer is queued between them.
				if enclosed, _ := stillEnclosed(ctx, s, key, r.shared && key != op.Key); enclosed {
					deadlock = &deadlockError{key: key}
				}
			}
		}
		if deadlock != nil {
			return nil, deadlock
		}
		if !delay.Sleep(ctx, time.Until(next)) || (r.waitLimited && !time.Now().Before(deadline)) { // some failures return without waiting
			return nil, err
		}
		if round.wait > 0 && !(contended && s.Reporter.Silent) {
			s.Reporter.Once("waiting for %q: %s", key, nestedWaitReason(s.Reporter, key, err))
		}
		round.wait = deadlockCheckInterval
		if r.waitLimited {
			round.wait = max(min(round.wait, time.Until(deadline)), 0)
		}
	}
	round.waitLimited, round.wait = r.waitLimited, max(time.Until(deadline), 0)
	return round.acquire(ctx, s.Locker, key)
}

func nestedWaitReason(r *session.Reporter, key string, err error) string {
	switch {
	case !errors.Is(err, quorum.ErrHeld):
		return "quorum unavailable"
	case r.Slots > 0:
		return r.SlotWaitReason(quorum.Event{Key: key})
	}
	return "held by other clients"
}

// checkSlots returns a [*deadlockError] if each of the n slots belongs to a quorum run that encloses
// a waiter, so that none will be released. Each nested waiter announces its enclosing slots before
// it reads those of the others, so the last one to arrive sees them all.
//
// announced is the announcement that the previous call returned. The caller releases the last one.
func checkSlots(ctx context.Context, s *session.Session, key string, n int, announced *quorum.Lease) (*quorum.Lease, error) {
	var own []string
	for number := 1; number <= n; number++ {
		if enclosed, _ := stillEnclosed(ctx, s, session.SlotLockKey(key, number), false); enclosed {
			own = append(own, strconv.Itoa(number))
		}
	}
	if len(own) == n {
		return announced, &deadlockError{key, " and has no other slot"}
	}
	if len(own) == 0 {
		_ = announced.Release(ctx)
		return nil, nil
	}
	if announced.Err() != nil { // after a failure, the next round tries again
		announced, _ = s.Acquire(ctx, key+waitSuffix, quorum.Shared(), quorum.Wait(0), quorum.Label(waitLabel+strings.Join(own, " ")))
	}
	waiters, err := s.Inspect(writeprobe.Skip(ctx), key+waitSuffix)
	if err != nil {
		return announced, nil
	}
	for _, h := range session.HolderVotes(waiters) {
		if numbers, ok := strings.CutPrefix(display.LabelText(h.Label), waitLabel); ok {
			own = append(own, strings.Fields(numbers)...)
		}
	}
	own = slices.DeleteFunc(own, func(text string) bool { // a waiter with more slots may run in one that this process cannot use
		number, _ := strconv.Atoi(text)
		return number > n
	})
	slices.Sort(own)
	if len(slices.Compact(own)) >= n {
		return announced, &deadlockError{key, " and the holders of its other slots are also waiting for one"}
	}
	return announced, nil
}
