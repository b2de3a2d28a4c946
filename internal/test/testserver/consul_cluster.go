//go:build unix

package testserver

import (
	"net/http"
	"slices"
	"testing"
	"time"
)

// ConsulCluster starts a cluster of Consul servers that runs until the test ends. When it returns,
// all servers are voters and serve requests. The options apply to every server.
func ConsulCluster(t testing.TB, size int, options ...ConsulOption) []*ConsulNode {
	t.Helper()
	return consulCluster(t, size, func(int) []ConsulOption { return options })
}

func consulCluster(t testing.TB, size int, options func(server int) []ConsulOption) []*ConsulNode {
	t.Helper()
	var nodes []*ConsulNode
	for i := range size {
		nodes = append(nodes, startConsul(t, (*ConsulNode).checkListening, slices.Concat([]ConsulOption{
			joinConsul(nodes),
			ConsulConfig("bootstrap_expect", size),
			// With Consul's default timeouts, a loaded machine does not cause elections.
			ConsulConfig("performance", map[string]any{"raft_multiplier": 5}),
			ConsulConfig("autopilot", map[string]any{"server_stabilization_time": "1ms", "last_contact_threshold": "10s"}),
		}, options(i))))
	}
	for _, n := range nodes {
		if err := n.await(); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// ConsulAgent starts a client agent of the servers that runs until the test ends.
func ConsulAgent(t testing.TB, servers []*ConsulNode, options ...ConsulOption) *ConsulNode {
	t.Helper()
	return Consul(t, slices.Concat([]ConsulOption{
		joinConsul(servers), ConsulConfig("server", false), ConsulConfig("bootstrap_expect", 0),
	}, options)...)
}

func joinConsul(nodes []*ConsulNode) ConsulOption {
	return func(config map[string]any) {
		addrs := []string{}
		for _, n := range nodes {
			addrs = append(addrs, n.gossip)
		}
		config["retry_join"], config["retry_interval"] = addrs, "1s"
	}
}

// checkListening returns nil once the node responds over HTTP, even if there is no leader.
func (n *ConsulNode) checkListening() error {
	client := http.Client{Timeout: 2 * time.Second}
	defer client.CloseIdleConnections()
	reply, err := client.Get("http://" + n.Addr + "/v1/status/leader")
	if err != nil {
		return err
	}
	return reply.Body.Close()
}
