//go:build linux

package main

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestUIPrintsItsAddress(t *testing.T) {
	t.Parallel()
	set := stores(t)
	r := begin(t, set, "ui", "--listen", testserver.Host()+":0")
	eventually(t, time.Minute, "the address", func() bool { return strings.HasSuffix(r.stdout.String(), "/\n") })
	reply, err := http.Get(strings.TrimSpace(r.stdout.String()))
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if page, err := io.ReadAll(reply.Body); err != nil || reply.StatusCode != http.StatusOK || !strings.Contains(string(page), "<title>quorum</title>") {
		t.Errorf("the page is %s, %v: %s", reply.Status, err, page)
	}
	r.signal(syscall.SIGINT)
	r.expect(0)
	if r.stderr.String() != "" {
		t.Errorf("on standard error: %s", r.stderr)
	}
	run(t, set, "ui", "--listen", "8080").expect(64).output("127.0.0.1:8080")
}
