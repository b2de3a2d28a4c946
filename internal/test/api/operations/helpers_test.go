package operations_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pgregory.net/rapid"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// server is a store that can lose its data, behind a link that can fail.
type server struct {
	memory *memstore.Store
	link   *storetest.Spoiled
}

func newServer(t *rapid.T, id int) *server {
	memory := memstore.New(fmt.Sprint("s", id), memstore.Forgetful(), memstore.WithClock(clock.Go()))
	s := &server{memory, storetest.Spoil(memory)}
	t.Cleanup(s.link.Close)
	return s
}

func combineServers(t *rapid.T, servers []*server) *quorum.CombinedStore {
	var stores []quorum.Store
	for _, s := range servers {
		stores = append(stores, s.link)
	}
	set, err := quorum.Combine(quorum.Consensus(), stores...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func connect(t *rapid.T, servers []*server, options ...quorum.Option) *quorum.Locker {
	l, err := quorum.New(combineServers(t, servers), append(options, quorum.WithClock(clock.Go()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

func tryOnce(l *quorum.Locker, key, tick string) (ran bool, err error) {
	err = l.Once(context.Background(), key, tick, func(context.Context, *quorum.Lease) error {
		ran = true
		return nil
	}, quorum.Wait(0))
	return ran, err
}

// inspectHealth waits for a recovery in progress, as quorum status --spare does.
func inspectHealth(t *rapid.T, l *quorum.Locker) *quorum.Status {
	for range 30 {
		status, err := l.Inspect(t.Context(), "health")
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.Restoring }) {
			return status
		}
	}
	t.Fatal("the recovery does not finish")
	return nil
}

// programName begins the default label. It ends in .exe on Windows.
var programName = filepath.Base(os.Args[0])
