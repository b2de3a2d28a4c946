package consulstore

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
)

// Every session belongs to a catalog node, by default that of the agent that created it. Consul destroys the session
// when the node leaves the catalog, which happens when a client agent shuts down, after force-leave, and when
// autopilot removes a failed server. Restarting one agent would thus free every lock acquired through it, while the
// holders keep working. The store therefore creates its sessions on a node that has no agent. The leader removes only
// nodes with a gossip health check, so that node stays until an operator deregisters it.
//
// Only the first registration needs an ACL permission. A client that cannot use the node grants no locks.

const (
	sessionNode = "quorum-sessions"
	// sessionNodeAddress is never contacted, because the node has no services or health checks.
	sessionNodeAddress = "127.0.0.1"
	// missingNode appears in the error for a session whose node is not in the catalog.
	missingNode = "Missing node registration"
)

const nodeProblem = "the ACL token cannot register or use the catalog node " + sessionNode + ", without which a lock can have two holders; " +
	`grant the token policy write on node "` + sessionNode + `" and session_prefix ""`

var errNodeDenied = fmt.Errorf("%w: %s", quorum.ErrUnsupported, nodeProblem)

// nodeAccess is what a client knows about sessionNode. The zero value means that it knows nothing.
type nodeAccess struct {
	registered atomic.Bool // the node has been seen in the catalog
	denied     atomic.Bool // the token was not allowed to register it
}

// missing reports whether the node is absent from the catalog, and the token cannot register it.
func (n *nodeAccess) missing() bool { return n.denied.Load() && !n.registered.Load() }

// createSession creates a session on sessionNode, which it registers if necessary.
func (s *Store) createSession(ctx context.Context, entry api.SessionEntry) (id string, err error) {
	entry.Node = sessionNode
	create := func() error {
		return s.doIn(ctx, s.sessionSlots, func() (err error) {
			id, _, err = s.client.Session().CreateNoChecks(&entry, s.writeOptions(ctx))
			return err
		})
	}
	err = create()
	for _, register := range []func(context.Context) error{s.registerNode, s.setNode} {
		if err == nil || !strings.Contains(err.Error(), missingNode) {
			break
		}
		if err = register(ctx); err == nil {
			err = create()
		}
	}
	switch {
	case err == nil:
		s.node.registered.Store(true)
	case lacksPermission(err):
		err = fmt.Errorf("%w: %w", errNodeDenied, err)
	}
	return id, err
}

// registerNode adds sessionNode to the catalog. If the node exists, the request changes nothing and
// needs no permission, so it also serves as a check for tokens that cannot read the catalog.
func (s *Store) registerNode(ctx context.Context) error {
	return s.doIn(ctx, s.sessionSlots, func() error {
		node := &api.CatalogRegistration{Node: sessionNode, Address: sessionNodeAddress, Datacenter: s.datacenter, SkipNodeUpdate: true}
		_, err := s.client.Catalog().Register(node, s.writeOptions(ctx))
		return err
	})
}

// setNode adds sessionNode in a transaction, which always needs the permission. Unlike a registration,
// a transaction follows the datacenter in the client's configuration, which the store cannot read.
func (s *Store) setNode(ctx context.Context) error {
	ops := api.TxnOps{{Node: &api.NodeTxnOp{Verb: api.NodeSet, Node: api.Node{Node: sessionNode, Address: sessionNodeAddress}}}}
	return s.doIn(ctx, s.sessionSlots, func() error {
		_, err := s.client.Raw().Write("/v1/txn", ops, new(api.TxnResponse), s.writeOptions(ctx))
		return err
	})
}

// diagnoseNode completes [Store.Advice] for a client that creates no sessions, such as quorum doctor.
// A failed check changes nothing.
func (s *Store) diagnoseNode(ctx context.Context) {
	if s.node.registered.Load() {
		return
	}
	switch err := s.registerNode(ctx); {
	case err == nil:
		s.node.registered.Store(true)
	case lacksPermission(err):
		s.node.denied.Store(true)
	}
}
