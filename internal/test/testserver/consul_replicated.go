//go:build linux

package testserver

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// ConsulServers is a cluster of Consul servers that implements [Replicated].
type ConsulServers struct {
	Nodes []*ConsulNode

	t       testing.TB
	hosts   []string // the address to which each server binds its RPC port
	network *peerNetwork
}

// ReplicatedConsul is like [ConsulCluster], but routes RPC and Raft traffic through proxies. Gossip
// bypasses them, so autopilot does not remove an isolated server.
//
// Consul always advertises the port on which it listens. Each server therefore listens on one of the
// loopback addresses that follow [Host], and its proxy uses the same port on Host.
func ReplicatedConsul(t testing.TB, size int, options ...ConsulOption) *ConsulServers {
	t.Helper()
	c := &ConsulServers{t: t, network: &peerNetwork{links: map[string]peerLink{}}}
	for host := netip.MustParseAddr(Host()).Next(); len(c.hosts) < size; host = host.Next() {
		c.hosts = append(c.hosts, host.String())
	}
	c.Nodes = consulCluster(t, size, func(i int) []ConsulOption {
		return append(slices.Clone(options), func(config map[string]any) {
			config["bind_addr"] = c.hosts[i]
			config["advertise_addr"] = Host()
			config["serf_lan"] = Host()
			config["ports"].(map[string]any)["server"] = c.proxy(c.hosts[i])
		})
	})
	for _, n := range c.Nodes { // a replacement for the first server must find the others too
		joinConsul(c.Nodes)(n.config)
		n.writeConfig()
	}
	return c
}

// proxy forwards a free port of [Host] to the same port of a server's host.
func (c *ConsulServers) proxy(host string) (port int) {
	listener, err := net.Listen("tcp", net.JoinHostPort(Host(), "0"))
	if err != nil {
		c.t.Fatal(err)
	}
	port = listener.Addr().(*net.TCPAddr).Port
	var all sync.WaitGroup
	all.Go(func() { // ends when the test closes the listener
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			all.Go(func() { c.forward(client, host, port) }) // ends with the test's context at the latest
		}
	})
	c.t.Cleanup(func() {
		_ = listener.Close()
		all.Wait()
	})
	return port
}

// forward serves one connection until it is closed or either end is isolated.
func (c *ConsulServers) forward(client net.Conn, host string, port int) {
	defer client.Close()
	ends := []context.Context{c.t.Context()}
	// A server connects from the address to which it is bound.
	if from := client.RemoteAddr().(*net.TCPAddr).IP.String(); slices.Contains(c.hosts, from) {
		ends = append(ends, c.network.link(from).connected, c.network.link(host).connected)
	}
	for _, end := range ends {
		if end.Err() != nil {
			return
		}
		defer context.AfterFunc(end, func() { _ = client.Close() })() // ends without blocking
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(Host())}, Timeout: stopLimit}
	server, err := dialer.Dial("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return
	}
	var back sync.WaitGroup
	back.Go(func() { // ends when server is closed
		_, _ = io.Copy(client, server)
		_ = client.Close()
	})
	_, _ = io.Copy(server, client)
	_ = server.Close()
	back.Wait()
}

// Member implements [Replicated].
func (c *ConsulServers) Member(i int) Process { return c.Nodes[i] }

// Isolate implements [Replicated].
func (c *ConsulServers) Isolate(i int) { c.network.link(c.hosts[i]).cut() }

// Reconnect implements [Replicated].
func (c *ConsulServers) Reconnect(i int) { c.network.restore(c.hosts[i]) }

// AwaitHealthy implements [Replicated].
func (c *ConsulServers) AwaitHealthy() (leader int) {
	c.t.Helper()
	retry(c.t, "wait for a healthy Consul cluster", func() error {
		type server struct {
			Node          string
			Leader, Voter bool
		}
		var raft struct{ Servers []server }
		if err := request(http.MethodGet, "http://"+c.Nodes[0].Addr+"/v1/operator/raft/configuration", "", &raft); err != nil {
			return err
		}
		leader = -1
		for i, n := range c.Nodes {
			if slices.Contains(raft.Servers, server{n.Name, true, true}) {
				leader = i
			} else if !slices.Contains(raft.Servers, server{n.Name, false, true}) {
				return fmt.Errorf("%s is not a voter: %+v", n.Name, raft)
			}
			if err := n.checkReady(); err != nil {
				return err
			}
		}
		if leader < 0 {
			return fmt.Errorf("no server is the leader: %+v", raft)
		}
		return nil
	})
	return leader
}

// Remove implements [Replicated], as `consul leave` does.
func (c *ConsulServers) Remove(i int) {
	c.t.Helper()
	// The server may exit before it responds. If it has failed to leave, ForceLeave removes it.
	_ = request(http.MethodPut, "http://"+c.Nodes[i].Addr+"/v1/agent/leave", "", nil)
	c.Nodes[i].Stop()
	c.ForceLeave(c.Nodes[i])
}

// Add implements [Replicated].
func (c *ConsulServers) Add(i int) {
	c.t.Helper()
	c.Nodes[i].RestartEmpty()
}

// ForceLeave removes a stopped agent or server from the cluster, as `consul force-leave` does.
func (c *ConsulServers) ForceLeave(n *ConsulNode) {
	c.t.Helper()
	other := c.Nodes[(slices.Index(c.Nodes, n)+1)%len(c.Nodes)]
	retry(c.t, "remove a Consul node", func() error {
		return request(http.MethodPut, "http://"+other.Addr+"/v1/agent/force-leave/"+n.Name, "", nil)
	})
}
