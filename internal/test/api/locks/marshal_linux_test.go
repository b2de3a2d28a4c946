package locks_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/filestore"
)

func TestHandoverEndsALease(t *testing.T) {
	dir, err := filestore.New("dir", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var ended []quorum.EventKind
	l, err := quorum.New(dir, quorum.Observe(func(e quorum.Event) {
		if e.Ended {
			ended = append(ended, e.Kind)
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	lease := testbed.Must(t, l, "k")
	if _, err := lease.Marshal(); err != nil {
		t.Fatal(err)
	}
	_ = lease.Release(t.Context())
	if err := errors.Join(l.Close(t.Context()), dir.Close()); err != nil || !slices.Equal(ended, []quorum.EventKind{quorum.EventHandedOver}) {
		t.Errorf("%v; events that end the lease: %v", err, ended)
	}
}
