package consulstore_test

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// TestLocksAndQuarantinesSurviveTheLossOfTheirAgent takes a lock and starts a quarantine through each
// of three nodes, which then leave the catalog in different ways.
func TestLocksAndQuarantinesSurviveTheLossOfTheirAgent(t *testing.T) {
	t.Parallel()
	servers := testserver.ConsulCluster(t, 3)
	first := awaitVoters(t, servers)
	leader, c := servers[first], client(t, servers[first].Addr)
	stopped, removed, crashed := testserver.ConsulAgent(t, servers), testserver.ConsulAgent(t, servers), servers[(first+1)%3]
	inCatalog := func(n *testserver.ConsulNode, want bool) {
		acceptance.Poll(t, 3*time.Minute, "the catalog to be updated", func() bool {
			node, _, err := c.Catalog().Node(n.Name, nil)
			return err == nil && (node != nil) == want
		})
	}
	checks := map[string]func(*testing.T){}
	for name, node := range map[string]*testserver.ConsulNode{"stopped-agent": stopped, "removed-agent": removed, "crashed-server": crashed} {
		inCatalog(node, true)
		balancer := testserver.NewProxy(t, node.Addr)
		locks, quarantined := consulstore.Prefix(name), consulstore.Prefix(name+"-quarantined")
		holder, held := store(t, client(t, balancer.Addr), locks), longRequest("k")
		declareNew(t, holder)
		token := mustAcquire(t, holder, held).Token
		_, err := store(t, client(t, node.Addr), quarantined).Acquire(t.Context(), longRequest("k"))
		wantOutcome(t, err, quorum.OutcomeQuarantined)
		balancer.Redirect(leader.Addr)
		checks[name] = func(t *testing.T) {
			inCatalog(node, false)
			if step, err := store(t, c, quarantined).ReadStep(t.Context(), longRequest("")); err != nil || step.Left <= 0 {
				t.Errorf("ReadStep = %+v, %v; want a quarantine with time left", step, err)
			}
			_, err := store(t, c, locks).Acquire(t.Context(), longRequest("k"))
			wantOutcome(t, err, quorum.OutcomeContended)
			await(t, "a renewal through another node", func() bool {
				grant, err := holder.Extend(t.Context(), held)
				return err == nil && grant.Token == token
			})
		}
	}
	stopped.Terminate()
	removed.Stop()
	crashed.Stop() // autopilot removes it
	if err := c.Agent().ForceLeave(removed.Name); err != nil {
		t.Fatal(err)
	}
	for name, check := range checks {
		t.Run(name, check)
	}
}

// voteNode returns the catalog node of the session that holds the only vote on a key.
func voteNode(t *testing.T, c *api.Client, key string) string {
	t.Helper()
	votes, _, err := c.KV().List("quorum/"+consulstore.LockDir(key)+"vote/", nil)
	if err != nil || len(votes) != 1 {
		t.Fatalf("%d votes (%v), want 1", len(votes), err)
	}
	session, _, err := c.Session().Info(votes[0].Session, nil)
	if err != nil || session == nil {
		t.Fatalf("the vote has no session: %v", err)
	}
	return session.Node
}

func TestTokenThatCannotUseTheSessionNodeIsRejected(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	admin, restricted := tokenClient(t, node, management), tokenClient(t, node, restrictedToken(t, node, "quorum", "node"))
	await(t, "the server to join the catalog", func() bool {
		entry, _, err := admin.Catalog().Node(node.Name, nil)
		return err == nil && entry != nil
	})
	wantAdvice := func(s *consulstore.Store, want bool) {
		t.Helper()
		if got := slices.ContainsFunc(s.Advice(), func(a string) bool { return strings.Contains(a, `node "quorum-sessions"`) }); got != want {
			t.Errorf("Advice = %q; advice about the node is wanted: %v", s.Advice(), want)
		}
	}
	inspected := func(c *api.Client) *consulstore.Store { // like quorum doctor, it creates no session
		t.Helper()
		s := store(t, c)
		if _, err := s.Inspect(t.Context(), longRequest("k")); err != nil {
			t.Fatal(err)
		}
		return s
	}
	wantRejection := func(s *consulstore.Store) {
		t.Helper()
		_, err := s.Acquire(t.Context(), longRequest("k"))
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		if !errors.Is(err, quorum.ErrUnsupported) || !strings.Contains(err.Error(), `write on node "quorum-sessions" and session_prefix ""`) {
			t.Errorf("Acquire = %v, want ErrUnsupported that names the ACL rules", err)
		}
	}
	s := inspected(restricted)
	wantRejection(s)
	wantAdvice(s, true)

	// One client with the permission registers the node for all others.
	wantAdvice(inspected(admin), false)
	wantAdvice(inspected(restricted), false)
	declareNew(t, s)
	mustAcquire(t, s, longRequest("held"))
	wantAdvice(s, false)
	if got := voteNode(t, admin, "held"); got != "quorum-sessions" {
		t.Errorf("the vote belongs to the node %q, want quorum-sessions", got)
	}

	// A token may also be limited to the sessions of its agent.
	rules := `key_prefix "quorum" { policy = "write" } session "` + node.Name + `" { policy = "write" }`
	wantRejection(store(t, tokenClient(t, node, createToken(t, node, "local-sessions", rules))))
}

func TestDeregisteredNodeIsRegisteredAgain(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	mustAcquire(t, s, longRequest("before"))
	if _, err := c.Catalog().Deregister(&api.CatalogDeregistration{Node: "quorum-sessions"}, nil); err != nil {
		t.Fatal(err)
	}
	mustAcquire(t, s, longRequest("after"))
	if got := voteNode(t, c, "after"); got != "quorum-sessions" {
		t.Errorf("the vote belongs to the node %q, want quorum-sessions", got)
	}
}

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
