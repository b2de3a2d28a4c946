//go:build unix

package acceptance

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func inspect(t *testing.T, l *quorum.Locker) *quorum.Status {
	t.Helper()
	status, err := l.Inspect(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	return status
}

// AwaitWritable waits until every store of l is available, and returns that status.
func AwaitWritable(t *testing.T, l *quorum.Locker) (status *quorum.Status) {
	t.Helper()
	if !eventually(awaitLimit, func() bool {
		status = inspect(t, l)
		return status.Spare >= 0 && !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.Err != nil })
	}) {
		t.Fatalf("the stores did not become available: %+v", status)
	}
	return status
}

// Unwritable tests the health checks of a store whose server stops accepting writes.
type Unwritable struct {
	// Store is a store on an unused server.
	Store quorum.Store
	// Reject makes the server reject writes, and Accept reverts that. Both may take effect later.
	Reject, Accept func()
	// Remedy is a substring of the expected error.
	Remedy string
}

// Run checks that the store is unavailable exactly while it rejects writes.
func (u Unwritable) Run(t *testing.T) {
	t.Helper()
	l := Locker(t, u.Store, longTimeouts...)
	Initialize(t, l)
	Cycle(t, l, "k")
	AwaitWritable(t, l) // so that the next probe finds whatever this one leaves
	u.Reject()
	var status *quorum.Status
	if !eventually(awaitLimit, func() bool { status = inspect(t, l); return errors.Is(status.Stores[0].Err, quorum.ErrNotWritable) }) {
		t.Fatalf("Inspect = %+v, want ErrNotWritable", status)
	}
	if err := status.Stores[0].Err; status.Spare != -1 || status.LocksOnly || !strings.Contains(err.Error(), u.Remedy) {
		t.Errorf("Inspect = %+v, want no quorum and an error that contains %q", status, u.Remedy)
	}
	if err := l.Check(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, quorum.ErrNotWritable) {
		t.Errorf("Check = %v, want ErrNoQuorum and ErrNotWritable", err)
	}
	u.Accept()
	AwaitWritable(t, l)
	Cycle(t, l, "k")
}

// ReadOnlyAccount tests that a client that may only read reports a healthy store as available.
// writer and reader must be the same store on an unused server.
func ReadOnlyAccount(t *testing.T, writer, reader quorum.Store) {
	t.Helper()
	locks := Locker(t, writer, longTimeouts...)
	Initialize(t, locks)
	Cycle(t, locks, "k")
	if store := AwaitWritable(t, Locker(t, reader, longTimeouts...)).Stores[0]; !errors.Is(store.ProbeErr, fs.ErrPermission) {
		t.Errorf("ProbeErr = %v, want fs.ErrPermission", store.ProbeErr)
	}
}

// testInspectBindsNothing tests that a health check with a mistaken configuration does not bind
// unused stores to it.
func testInspectBindsNothing(t *testing.T, s *Set) {
	inspect(t, s.Locker(append(slices.Clone(longTimeouts), quorum.MaxTTL(time.Hour))...))
	for i, sp := range s.Faults {
		if calls := sp.Log(storetest.Verbs(storetest.VerbAcquire)); len(calls) > 0 {
			t.Errorf("the unused store %s was probed: %v", s.Members[i].Store.Name(), calls)
		}
	}
	Cycle(t, s.InitLocker(longTimeouts...), "k")
}

// testConcurrentProbes tests that clients that probe at the same time do not fail each other.
func testConcurrentProbes(t *testing.T, s *Set) {
	l := s.InitLocker(longTimeouts...)
	Cycle(t, l, "k")
	AwaitWritable(t, l)
	var all sync.WaitGroup
	for range 6 {
		client := s.Locker(longTimeouts...)
		all.Go(func() { // ends with the inspection
			status, _ := client.Inspect(t.Context(), "k")
			for _, store := range status.Stores {
				if err := errors.Join(store.Err, store.ProbeErr); err != nil {
					t.Errorf("store %s: %v", store.Name, err)
				}
			}
		})
	}
	all.Wait()
	for i, sp := range s.Faults {
		calls := sp.Log(storetest.Verbs(storetest.VerbAcquire))
		probe := calls[len(calls)-1].Request
		if inspector, ok := quorum.As[quorum.Inspector](s.Members[i].Store); ok {
			if state, err := inspector.Inspect(t.Context(), probe); err != nil || len(state.Holders) > 0 || probe.Key == "k" {
				t.Errorf("store %s: %q is held by %v, %v; want a released probe", sp.Name(), probe.Key, state.Holders, err)
			}
		}
	}
}
