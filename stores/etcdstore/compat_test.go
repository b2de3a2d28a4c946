//go:build unix

package etcdstore_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// contender calls hold while it holds the lock "job".
type contender func(hold func(token int64)) error

func TestClientsOfThePreviousReleaseShareAQueue(t *testing.T) {
	dsn := "etcd://" + testserver.Etcd(t).Addr
	source, err := filepath.Abs("testdata/client.go")
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "client")
	testserver.Build(t, testserver.SecondRelease.Tree(t), program, source)
	var contenders []contender
	for i := range 5 { // enough for narrow watches
		contenders = append(contenders, currentClient(t, dsn, i == 0), releasedClient(t, program, dsn))
	}
	var holders, last atomic.Int64
	hold := func(token int64) {
		if n, previous := holders.Add(1), last.Swap(token); n > 1 || token <= previous {
			t.Errorf("%d holders, fencing token %d after %d", n, token, previous)
		}
		time.Sleep(time.Millisecond)
		holders.Add(-1)
	}
	var all sync.WaitGroup
	rounds, began := soak.Pick(8, 100), time.Now()
	for _, lock := range contenders {
		all.Go(func() {
			for range rounds {
				if err := lock(hold); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	t.Logf("%d locks in %v", rounds*len(contenders), time.Since(began))
}

func currentClient(t *testing.T, dsn string, initialize bool) contender {
	set, err := quorum.Open(t.Context(), []string{dsn}, etcdstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	locks := acceptance.Locker(t, set, quorum.TTL(time.Minute), quorum.CallLimit(10*time.Second))
	if initialize {
		if err := locks.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return func(hold func(int64)) error {
		lease, err := locks.Acquire(t.Context(), "job", quorum.Wait(time.Minute))
		if err != nil {
			return err
		}
		hold(lease.Token())
		return lease.Release(t.Context())
	}
}

func releasedClient(t *testing.T, program, dsn string) contender {
	cmd := exec.CommandContext(t.Context(), program, dsn)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return func(hold func(int64)) error {
		var token int64
		fmt.Fprintln(in, "acquire")
		if _, err := fmt.Fscanln(out, &token); err != nil {
			return fmt.Errorf("released client: %w", err)
		}
		hold(token)
		_, err := fmt.Fprintln(in, "release")
		return err
	}
}
