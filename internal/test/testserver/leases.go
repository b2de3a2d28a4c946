//go:build unix

package testserver

import (
	"crypto/tls"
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

// LeasesNode is a Kubernetes API server for Leases, backed by a dedicated etcd. It is not safe for
// concurrent use.
type LeasesNode struct {
	// Addr is the HTTPS address, and CA the path of the server's certificate. Both are stable
	// across restarts.
	Addr, CA string
	// Admin and User are bearer tokens. Admin has all permissions, and User has those set by [LeasesRole].
	Admin, User string
	// Etcd is the server's storage backend.
	Etcd *EtcdNode

	process
	dir, role string
}

// LeasesOption is an option for [Leases].
type LeasesOption func(*LeasesNode)

// LeasesRole grants the user the permissions in a Role manifest.
func LeasesRole(manifest string) LeasesOption { return func(n *LeasesNode) { n.role = manifest } }

// Leases starts an API server that runs until the test ends. The test fails if the server is
// missing or does not start.
func Leases(t testing.TB, options ...LeasesOption) *LeasesNode {
	t.Helper()
	program := Require(t, "leases")
	n := &LeasesNode{Admin: "admin-secret", User: "user-secret", Etcd: Etcd(t), dir: t.TempDir()}
	for _, option := range options {
		option(n)
	}
	n.CA = filepath.Join(n.dir, "apiserver.crt")
	role := filepath.Join(n.dir, "role.yaml")
	if err := os.WriteFile(role, []byte(n.role), 0o600); err != nil {
		t.Fatal(err)
	}
	n.process = process{
		t: t, log: filepath.Join(n.dir, "leases.log"),
		command: func() *exec.Cmd {
			_, port, _ := net.SplitHostPort(n.Addr)
			cmd := exec.Command(program, "-etcd=http://"+n.Etcd.Addr, "-port="+port, "-certs="+n.dir,
				"-admin="+n.Admin, "-user="+n.User, "-role="+role)
			return n.logOutput(cmd)
		},
		ready: n.ready,
	}
	t.Cleanup(func() { n.end(syscall.SIGKILL) })
	n.startOnFreePort(func() {
		const host = "127.0.0.1" // the server always listens here, regardless of Host
		n.Addr = net.JoinHostPort(host, strconv.Itoa(freePortOn(t, host)))
		n.name = "leases on " + n.Addr
	})
	return n
}

// ready returns nil when the server's readiness check, which includes etcd, succeeds.
func (n *LeasesNode) ready() error {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // its certificate may not be written yet
	defer transport.CloseIdleConnections()
	request, err := http.NewRequest(http.MethodGet, "https://"+n.Addr+"/readyz", nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+n.Admin)
	reply, err := (&http.Client{Transport: transport, Timeout: 2 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	_ = reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return fmt.Errorf("readiness check failed: %s", reply.Status)
	}
	return nil
}

// Kubeconfig writes a kubeconfig with the token of a user, and returns its path.
func (n *LeasesNode) Kubeconfig(token string) string {
	n.t.Helper()
	text := fmt.Sprintf(`apiVersion: v1
kind: Config
clusters:
- name: test
  cluster: {server: "https://%s", certificate-authority: %q}
users:
- name: test
  user: {token: %q}
contexts:
- name: test
  context: {cluster: test, user: test}
current-context: test
`, n.Addr, n.CA, token)
	file := filepath.Join(n.t.TempDir(), "kubeconfig")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
	return file
}
