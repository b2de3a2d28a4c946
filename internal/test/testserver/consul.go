//go:build unix

package testserver

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// ConsulNode is a Consul server or client agent. It is not safe for concurrent use.
type ConsulNode struct {
	// Addr is the HTTP address, and AddrTLS the HTTPS address if [ConsulTLS] is set. Both are
	// stable across restarts.
	Addr, AddrTLS string
	// Name is the node's name in the catalog.
	Name string

	process
	dir     string // consul.json, consul.log and data/
	gossip  string // the address at which other nodes join
	options []ConsulOption
	config  map[string]any
}

// ConsulOption is an option for [Consul].
type ConsulOption func(config map[string]any)

// ConsulConfig sets one top-level setting of the server's configuration.
func ConsulConfig(key string, value any) ConsulOption {
	return func(config map[string]any) { config[key] = value }
}

// ConsulTokens enables ACLs with a default policy of deny and the given management token.
func ConsulTokens(management string) ConsulOption {
	return ConsulConfig("acl", map[string]any{
		"enabled": true, "default_policy": "deny", "tokens": map[string]any{"initial_management": management},
	})
}

// ConsulTLS makes the server serve HTTPS as well, with the given PEM files. Clients need a
// certificate from the same authority.
func ConsulTLS(ca, cert, key string) ConsulOption {
	return ConsulConfig("tls", map[string]any{
		"https": map[string]any{"ca_file": ca, "cert_file": cert, "key_file": key, "verify_incoming": true},
	})
}

// Consul starts a single-node cluster that runs until the test ends. The minimum session TTL is 1
// s unless "session_ttl_min" is set. The test fails if the server is missing or does not start.
func Consul(t testing.TB, options ...ConsulOption) *ConsulNode {
	t.Helper()
	return startConsul(t, (*ConsulNode).checkReady, options)
}

// startConsul starts a node and waits until started returns nil. A restart waits for a leader.
func startConsul(t testing.TB, started func(*ConsulNode) error, options []ConsulOption) *ConsulNode {
	t.Helper()
	program := Require(t, "consul")
	n := &ConsulNode{dir: t.TempDir(), options: options}
	n.process = process{
		t: t, name: "consul", log: filepath.Join(n.dir, "consul.log"),
		command: func() *exec.Cmd {
			cmd := exec.Command(program, "agent", "-config-file", n.configFile())
			// Capture standard output, because Consul renames a configured log file.
			return n.logOutput(cmd)
		},
		ready: func() error { return started(n) },
	}
	t.Cleanup(func() { n.end(syscall.SIGKILL) })
	n.startOnFreePort(n.configure)
	n.ready = n.checkReady
	return n
}

// configure picks ports and writes the configuration.
func (n *ConsulNode) configure() {
	n.t.Helper()
	port, gossip := freePort(n.t), freePort(n.t)
	n.Name, n.gossip = "node-"+strconv.Itoa(port), net.JoinHostPort(Host(), strconv.Itoa(gossip))
	n.Addr = net.JoinHostPort(Host(), strconv.Itoa(port))
	n.name = "consul on " + n.Addr
	ports := map[string]any{
		"http": port, "https": -1, "dns": -1, "grpc": -1, "serf_wan": -1,
		"serf_lan": gossip, "server": freePort(n.t),
	}
	config := map[string]any{
		"node_name": n.Name, "data_dir": filepath.Join(n.dir, "data"),
		"server": true, "bootstrap_expect": 1, "bind_addr": Host(), "client_addr": Host(), "ports": ports,
		"disable_update_check": true, // avoids network access
		"log_level":            "WARN",
		"session_ttl_min":      "1s",
		"performance":          map[string]any{"raft_multiplier": 1},
		"limits":               map[string]any{"http_max_conns_per_client": 2000},
	}
	for _, option := range n.options {
		option(config)
	}
	if _, ok := config["tls"]; ok {
		port := freePort(n.t)
		ports["https"] = port
		n.AddrTLS = net.JoinHostPort(Host(), strconv.Itoa(port))
	}
	n.config = config
	n.writeConfig()
}

func (n *ConsulNode) configFile() string { return filepath.Join(n.dir, "consul.json") }

// writeConfig writes the configuration for the next start.
func (n *ConsulNode) writeConfig() {
	n.t.Helper()
	text, err := json.Marshal(n.config)
	if err == nil {
		err = os.WriteFile(n.configFile(), text, 0o600)
	}
	if err != nil {
		n.t.Fatalf("prepare the Consul directory: %v", err)
	}
}

// checkReady returns nil once the cluster has a leader and has created the anonymous token. Until
// then, it rejects requests without a token.
func (n *ConsulNode) checkReady() error {
	client := http.Client{Timeout: 2 * time.Second}
	defer client.CloseIdleConnections()
	reply, err := client.Get("http://" + n.Addr + "/v1/kv/is-there-a-leader?consistent")
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	denied := reply.StatusCode == http.StatusForbidden && strings.Contains(string(text), "Permission denied")
	if err == nil && reply.StatusCode != http.StatusNotFound && !denied {
		err = fmt.Errorf("not ready yet: %s: %s", reply.Status, text)
	}
	return err
}

// RestartEmpty is Restart with an empty disk.
func (n *ConsulNode) RestartEmpty() {
	n.t.Helper()
	n.end(syscall.SIGKILL)
	if err := os.RemoveAll(filepath.Join(n.dir, "data")); err != nil {
		n.t.Fatal(err)
	}
	n.Restart()
}

// Terminate stops the node with SIGTERM. A client agent then leaves the cluster.
func (n *ConsulNode) Terminate() {
	n.t.Helper()
	n.end(syscall.SIGTERM)
}
