//go:build unix

package job

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/internal/testserver"
)

// A nested quorum run creates a process group for its own job, as timeout(1) does. An orphan in that
// group has never left the group in which it was started.
func TestNestedJobIsStoppedByItsProcessGroup(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "pids")
	relay := testserver.Command(t, program, "relay", `OUTER=$HOLDER exec "$PROGRAM" relay "$INNER"`)
	relay.Env = append(os.Environ(), "PROGRAM="+program,
		`INNER=trap '' TERM; echo $OUTER $(sleep 1000 >/dev/null & echo $!) >`+file+`; trap - TERM; exec sleep 1000`)
	relay.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := relay.Start(); err != nil {
		t.Fatal(err)
	}
	var words []string
	await(t, "the job to start", func() bool {
		text, _ := os.ReadFile(file)
		words = strings.Fields(string(text))
		return len(words) == 2
	})
	holder, _ := strconv.Atoi(words[0])
	orphan, _ := strconv.Atoi(words[1])
	if err := syscall.Kill(holder, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	_ = relay.Wait() // it reports the lost lock
	if anyRunning(orphan) {
		_ = syscall.Kill(orphan, syscall.SIGKILL)
		t.Error("an orphan of the nested job has outlived the outer lock")
	}
}
