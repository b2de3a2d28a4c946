package kubestore_test

import (
	"strings"
	"testing"
	"time"

	coordination "k8s.io/api/coordination/v1"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// TestRestoredObjectsAreQuarantined deletes all Leases and restores them as objects, as Velero
// and kubectl do. They get new resource versions, so only the UID of the record's Lease reveals
// the restore. Even a new client must detect it.
func TestRestoredObjectsAreQuarantined(t *testing.T) {
	s, node := fresh(t)
	newClocks(s)
	admin := client(t, node, nil)
	cycle := func() int64 {
		a := voteRequest("k", owner())
		defer mustRelease(t, s, a)
		return mustAcquire(t, s, a).Token
	}
	cycle()
	dump := listLeases(t, node)
	var token int64
	for range 3 {
		token = cycle()
	}
	if err := admin.Delete().Namespace(namespace).Resource("leases").Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	for _, l := range dump {
		l.ResourceVersion, l.UID = "", ""
		if err := admin.Post().Namespace(namespace).Resource("leases").Body(&l).Do(t.Context()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	newcomer := open(t, node.Kubeconfig(node.Admin))
	x := newClocks(newcomer)
	endQuarantine(t, newcomer, x, 0)
	if g := mustAcquire(t, newcomer, voteRequest("k", owner())); g.Token <= token {
		t.Errorf("token %d after the Leases were restored, want more than %d", g.Token, token)
	}
	_, err := s.Acquire(t.Context(), voteRequest("another", owner())) // no second quarantine begins
	wantOutcome(t, err, quorum.OutcomeGranted)
}

func listLeases(t *testing.T, node *testserver.LeasesNode) []coordination.Lease {
	t.Helper()
	var list coordination.LeaseList
	if err := client(t, node, nil).Get().Namespace(namespace).Resource("leases").Do(t.Context()).Into(&list); err != nil {
		t.Fatal(err)
	}
	return list.Items
}

// TestRecordStoresLeaseUID checks that the record contains the UID of its Lease when the
// creating call returns. A missing UID is added without a quarantine.
func TestRecordStoresLeaseUID(t *testing.T) {
	const record = "quorumlock.github.io/record"
	node := testserver.Leases(t)
	s := open(t, node.Kubeconfig(node.Admin))
	admin := client(t, node, nil)
	hasUID := func() (l coordination.Lease, ok bool) {
		t.Helper()
		name := kubestore.RecordName("quorum")
		if err := admin.Get().Namespace(namespace).Resource("leases").Name(name).Do(t.Context()).Into(&l); err != nil {
			t.Fatal(err)
		}
		return l, strings.Contains(l.Annotations[record], `"lease":"`+string(l.UID)+`"`)
	}
	_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	l, ok := hasUID()
	if !ok {
		t.Errorf("the record that Acquire created lacks the UID: %s", l.Annotations[record])
	}
	declareNew(t, s)
	if l, ok = hasUID(); !ok {
		t.Errorf("the initialized record lacks the UID: %s", l.Annotations[record])
	}
	l.Annotations[record] = strings.Replace(l.Annotations[record], `"lease":"`+string(l.UID)+`"`, `"lease":""`, 1)
	put(t, admin, &l)
	mustAcquire(t, s, voteRequest("k", owner()))
	if l, ok = hasUID(); !ok {
		t.Errorf("the missing UID was not added to the record: %s", l.Annotations[record])
	}
}

// TestBackupRestoreIsDetectedDespiteLaterWrites loses a vote in a restore of etcd. Every write
// brings the resource version closer to the lost one, so the first client to notice must start the
// quarantine.
func TestBackupRestoreIsDetectedDespiteLaterWrites(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	held := voteRequest("a", owner())
	held.Keep = time.Hour
	writes := map[string]func(*kubestore.Store) error{
		"release": func(s *kubestore.Store) error { return s.Release(t.Context(), held) },
		"value": func(s *kubestore.Store) error {
			_, _, err := s.SwapValue(t.Context(), held, "", "x")
			return err
		},
		"complete": func(s *kubestore.Store) error { return s.CompleteValues(t.Context(), held, 0) },
	}
	connect := func(prefix string) *kubestore.Store {
		s := open(t, node.Kubeconfig(node.Admin), "prefix", prefix)
		newClocks(s)
		return s
	}
	writers := map[string]*kubestore.Store{}
	for name := range writes {
		writers[name] = connect(name)
		declareNew(t, writers[name])
		mustAcquire(t, writers[name], held)
	}
	node.Stop()
	disk := node.Etcd.CopyDisk()
	node.Restart()
	for _, key := range []string{"b", "c", "d", "e", "f"} {
		for _, s := range writers {
			awaitServer(t, s)
			mustAcquire(t, s, voteRequest(key, owner()))
		}
	}
	node.Stop()
	node.Etcd.RestartFrom(disk)
	node.Restart()
	for name, write := range writes {
		awaitServer(t, writers[name])
		if err := write(writers[name]); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_, err := connect(name).Acquire(t.Context(), voteRequest("b", owner()))
		if got := quorum.OutcomeOf(err); got != quorum.OutcomeQuarantined {
			t.Errorf("%s: a new client's request for the lost lock: %v, want a quarantine", name, got)
		}
	}
}

// TestLeasesDeletedWhileHeld checks that deleting a lock's Lease only makes its holder lose the
// lock. Deleting the record's Lease starts a quarantine, during which holders keep their locks.
func TestLeasesDeletedWhileHeld(t *testing.T) {
	s, node := fresh(t)
	admin := client(t, node, nil)
	remove := func(name string) {
		t.Helper()
		if err := admin.Delete().Namespace(namespace).Resource("leases").Name(name).Do(t.Context()).Error(); err != nil {
			t.Fatal(err)
		}
	}
	a, b := voteRequest("k", owner()), voteRequest("other", owner())
	a.Floor, b.Floor = mustAcquire(t, s, a).Token, mustAcquire(t, s, b).Token

	remove(kubestore.LeaseName("quorum", "k"))
	_, err := s.Extend(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeNotHeld)

	other := open(t, node.Kubeconfig(node.Admin))
	next := voteRequest("k", owner())
	mustAcquire(t, other, next) // recreates the Lease, whose old state s has cached
	_, err = s.Extend(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
	contended(t, s, voteRequest("k", owner()))

	remove(kubestore.RecordName("quorum"))
	mustExtend(t, s, b)
	_, err = s.Acquire(t.Context(), voteRequest("new", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	_, err = other.Acquire(t.Context(), voteRequest("new", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	mustExtend(t, s, b)
	mustRelease(t, s, b)
}

// TestRestoredBackupIsQuarantined checks that a client that has seen a later state detects a
// restore of etcd.
func TestRestoredBackupIsQuarantined(t *testing.T) {
	t.Parallel()
	s, node := fresh(t)
	x := newClocks(s)
	other := open(t, node.Kubeconfig(node.Admin)) // has not seen the states that are lost
	newClocks(other)
	cycle := func() int64 {
		a := voteRequest("k", owner())
		defer mustRelease(t, s, a)
		return mustAcquire(t, s, a).Token
	}
	cycle()
	node.Stop()
	disk := node.Etcd.CopyDisk()
	node.Restart()
	awaitServer(t, s)
	var token int64
	for range 3 {
		token = cycle()
	}
	node.Stop()
	node.Etcd.RestartFrom(disk)
	node.Restart()
	awaitServer(t, other)
	endQuarantine(t, s, x, 0)
	if g := mustAcquire(t, other, voteRequest("k", owner())); g.Token <= token {
		t.Errorf("token %d after the restore, want more than %d", g.Token, token)
	}
	_, err := s.Acquire(t.Context(), voteRequest("another", owner())) // no second quarantine begins
	wantOutcome(t, err, quorum.OutcomeGranted)
}
