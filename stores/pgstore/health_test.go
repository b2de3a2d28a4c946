//go:build linux

package pgstore_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestReadOnlyServerIsUnavailable(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	admin := pool(t, node.URL())
	readOnly := func(value string) func() {
		return func() {
			run(t, admin, "alter system set default_transaction_read_only = "+value)
			run(t, admin, "select pg_reload_conf()")
		}
	}
	acceptance.Unwritable{Store: store(t, pool(t, node.URL())), Remedy: "read-only", Reject: readOnly("on"), Accept: readOnly("off")}.Run(t)
}

// On a full disk, existing rows can still be updated. The test links the names of the session's
// temporary files to /dev/full, because mounting a small file system would need privileges.
func TestServerWithAFullDiskIsUnavailable(t *testing.T) {
	t.Parallel()
	s := oneSession(t, testserver.Postgres(t).URL())
	var links []string
	fill := func() {
		var data string
		var pid int
		if err := s.Pool().QueryRow(t.Context(), "select current_setting('data_directory'), pg_backend_pid()").Scan(&data, &pid); err != nil {
			t.Fatal(err)
		}
		for n := range 1000 {
			links = append(links, fmt.Sprintf("%s/base/pgsql_tmp/pgsql_tmp%d.%d", data, pid, n))
			if err := os.Symlink("/dev/full", links[n]); err != nil {
				t.Fatal(err)
			}
		}
	}
	free := func() {
		for _, link := range links {
			_ = os.Remove(link) // the server has removed those that it used
		}
	}
	acceptance.Unwritable{Store: s, Remedy: "disk is full", Reject: fill, Accept: free}.Run(t)
}

func TestProbeLeavesTheSessionUnchangedAndToleratesALimitOnTemporaryFiles(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"-1", "0"} {
		s := oneSession(t, shared(t).URL()+"&work_mem=5MB&temp_file_limit="+limit)
		locks := acceptance.Locker(t, s, quorum.CallLimit(15*time.Second))
		acceptance.Initialize(t, locks)
		acceptance.Cycle(t, locks, "k")
		acceptance.AwaitWritable(t, locks)
		var memory string
		if err := s.Pool().QueryRow(t.Context(), "show work_mem").Scan(&memory); err != nil || memory != "5MB" {
			t.Errorf("work_mem = %q, %v; want 5MB", memory, err)
		}
	}
}
