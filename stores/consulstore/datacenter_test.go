package consulstore_test

import (
	"net"
	"net/http"
	"strconv"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/testserver"
)

// datacenter starts the only server of a datacenter, and returns it with its WAN gossip address. The
// servers of all datacenters have the same node name, as is common on Kubernetes.
func datacenter(t *testing.T, name string) (node *testserver.ConsulNode, wan string) {
	t.Helper()
	node = testserver.Consul(t, func(config map[string]any) {
		listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		port := listener.Addr().(*net.TCPAddr).Port
		config["datacenter"], config["node_name"], config["ports"].(map[string]any)["serf_wan"] = name, "server", port
		wan = net.JoinHostPort(testserver.Host(), strconv.Itoa(port))
	})
	return node, wan
}

func TestSessionNodeIsRegisteredInTheClientsDatacenter(t *testing.T) {
	t.Parallel()
	near, _ := datacenter(t, "near")
	far, wan := datacenter(t, "far")
	if err := client(t, near.Addr).Agent().Join(wan, true); err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	c, err := api.NewClient(&api.Config{Address: near.Addr, Datacenter: "far", HttpClient: &http.Client{Transport: transport}})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "a route to the other datacenter", func() bool {
		entry, _, err := c.Catalog().Node("server", nil)
		return err == nil && entry != nil
	})
	s := store(t, c)
	declareNew(t, s)
	mustAcquire(t, s, longRequest("k"))
	if got := voteNode(t, client(t, far.Addr), "k"); got != "quorum-sessions" {
		t.Errorf("the vote belongs to the node %q, want quorum-sessions", got)
	}
}
