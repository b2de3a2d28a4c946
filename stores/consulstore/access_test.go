package consulstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

const management = "f2a9c6de-0b77-4f6f-8f0c-3f1b2a6c9d10"

// restrictedToken creates an ACL token with the permissions that a store needs for one prefix,
// except for the one named by without.
func restrictedToken(t *testing.T, node *testserver.ConsulNode, prefix, without string) string {
	t.Helper()
	rules := map[string]string{
		"keys":     fmt.Sprintf(`key_prefix %q { policy = "write" }`, prefix+"/"),
		"identity": `key "quorum-server" { policy = "write" }`,
		"sessions": `session_prefix "" { policy = "write" }`,
		"node":     `node "quorum-sessions" { policy = "write" }`,
	}
	delete(rules, without)
	var text strings.Builder
	for _, rule := range rules {
		text.WriteString(rule + "\n")
	}
	return createToken(t, node, "without-"+without, text.String())
}

func tokenClient(t *testing.T, node *testserver.ConsulNode, token string) *api.Client {
	t.Helper()
	c, err := api.NewClient(&api.Config{Address: node.Addr, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// createToken creates an ACL token with a new policy.
func createToken(t *testing.T, node *testserver.ConsulNode, name, rules string) string {
	t.Helper()
	c := tokenClient(t, node, management)
	var made *api.ACLToken
	await(t, "the server to create ACL tokens", func() bool {
		policy, _, err := c.ACL().PolicyCreate(&api.ACLPolicy{Name: name, Rules: rules}, nil)
		if err != nil {
			return false
		}
		made, _, err = c.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{ID: policy.ID}}}, nil)
		return err == nil
	})
	return made.SecretID
}

func TestDeniedTokenIsNotContention(t *testing.T) {
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	for without, want := range map[string]string{
		"keys": "key_prefix", "sessions": "session_prefix", "unknown": "does not recognize the ACL token", "none": "key_prefix", "identity": "",
	} {
		t.Run(without, func(t *testing.T) {
			token := ""
			switch without {
			case "unknown":
				token = "0c3c5a28-1111-2222-3333-0123456789ab"
			case "none":
			default:
				token = restrictedToken(t, node, "quorum", without)
			}
			c, err := api.NewClient(&api.Config{Address: node.Addr, Token: token})
			if err != nil {
				t.Fatal(err)
			}
			s := store(t, c)
			r := voteRequest("k", owner())
			_, err = s.Acquire(t.Context(), r)
			if without == "identity" {
				wantOutcome(t, err, quorum.OutcomeQuarantined)
				if advice := s.Advice(); len(advice) != 1 || !strings.Contains(advice[0], "quorum-server") {
					t.Errorf("Advice = %q, want one entry about the identity key", advice)
				}
				return
			}
			wantOutcome(t, err, quorum.OutcomeUndelivered)
			if errors.Is(err, quorum.ErrHeld) || !strings.Contains(err.Error(), want) {
				t.Errorf("Acquire = %v, want an error that mentions %s", err, want)
			}
			for _, secret := range []string{token, management, r.Owner.Hex()} {
				if secret != "" && strings.Contains(fmt.Sprintf("%v %+v %#v", err, err, err), secret) {
					t.Errorf("the error reveals the secret %q", secret)
				}
			}
		})
	}
}

func TestServerRejectsClientNamespace(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t)
	c, err := api.NewClient(&api.Config{Address: node.Addr, Namespace: "team"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = store(t, c).Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !errors.Is(err, quorum.ErrUnsupported) {
		t.Errorf("Acquire = %v, want ErrUnsupported", err)
	}
}

func TestUnknownDatacenter(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t)
	_, err := store(t, client(t, node.Addr), consulstore.Datacenter("nowhere")).Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !strings.Contains(err.Error(), "datacenter is unknown") {
		t.Errorf("Acquire = %v, want an error about the datacenter", err)
	}
}

func TestSuppliedClientStaysOpen(t *testing.T) {
	node := testserver.Consul(t)
	c := client(t, node.Addr)
	s := store(t, c)
	declareNew(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Status().Leader(); err != nil {
		t.Errorf("the supplied client failed after Close: %v", err)
	}
}

func TestReadOnlyAccountCanMonitor(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	writer := restrictedToken(t, node, "quorum", "")
	reader := createToken(t, node, "monitor", `key_prefix "quorum" { policy = "read" }
session_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }`)
	acceptance.ReadOnlyAccount(t, store(t, tokenClient(t, node, writer)), store(t, tokenClient(t, node, reader)))
}
