//go:build unix

package testserver

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// Prometheus starts a server that runs until the test ends, and returns its URL. files holds the
// contents, by name, of the files that config refers to.
func Prometheus(t testing.TB, config string, files map[string]string) (url string) {
	t.Helper()
	program := Require(t, "prometheus")
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	write := func(name, text string) {
		if err := os.WriteFile(in(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		write(name, text)
	}
	write("prometheus.yml", config)
	var addr string
	p := &process{t: t, name: "prometheus", log: in("log")}
	p.command = func() *exec.Cmd {
		return p.logOutput(exec.Command(program, "--config.file="+in("prometheus.yml"), "--storage.tsdb.path="+in("data"), "--web.listen-address="+addr))
	}
	client := &http.Client{Timeout: 10 * time.Second}
	p.ready = func() error {
		r, err := client.Get("http://" + addr + "/-/ready")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return fmt.Errorf("unexpected response: %s", r.Status)
		}
		return nil
	}
	t.Cleanup(func() { p.end(syscall.SIGKILL) })
	p.startOnFreePort(func() { addr = net.JoinHostPort(Host(), strconv.Itoa(freePort(t))) })
	return "http://" + addr
}
