package consulstore

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/clock"
)

// Every session belongs to a catalog node, by default that of the agent that created it. Consul
// destroys the session when the node leaves the catalog, which happens when a client agent shuts
// down, after force-leave, and when autopilot removes a failed server. The store therefore creates
// its sessions on a node that has no agent. The leader removes only nodes with a gossip health
// check, so that node stays until an operator deregisters it.
//
// Only the first registration needs an ACL permission. If the node is missing and the token lacks
// that permission, sessions belong to the agent, and [Store.Advice] reports the risk.

const (
	sessionNode = "quorum-sessions"
	// sessionNodeAddress is never contacted, because the node has no services or health checks.
	sessionNodeAddress = "127.0.0.1"
	// missingNode appears in the error for a session whose node is not in the catalog.
	missingNode = "Missing node registration"
	// nodeRetry is how long a client that may not use sessionNode waits before it tries again.
	nodeRetry = time.Minute
)

const nodeAdvice = "the ACL token cannot register or use the catalog node " + sessionNode + ", so locks and quarantines end early " +
	"if the Consul agent or server through which they were taken leaves the cluster, and a lock can then have two holders; " +
	`grant the token policy write on node "` + sessionNode + `" and session_prefix ""`

// nodeAccess is what a client knows about sessionNode. The zero value means that it knows nothing.
type nodeAccess struct {
	registered atomic.Bool                   // the node has been seen in the catalog
	deniedAt   atomic.Pointer[clock.Instant] // nil unless the latest attempt to use it was denied
}

func (n *nodeAccess) denied() bool { return n.deniedAt.Load() != nil }

// createSession creates a session on sessionNode, or on the agent's node if the ACL token permits
// nothing else. No other error leads to that fallback.
func (s *Store) createSession(ctx context.Context, entry api.SessionEntry) (id string, onAgent bool, err error) {
	create := func(node string) error {
		entry.Node = node
		return s.doIn(ctx, s.sessionSlots, func() (err error) {
			id, _, err = s.client.Session().CreateNoChecks(&entry, s.writeOptions(ctx))
			return err
		})
	}
	if s.node.denied() {
		err = create("")
		return id, true, err
	}
	err = create(sessionNode)
	for _, register := range []func(context.Context) error{s.registerNode, s.setNode} {
		if err == nil || !strings.Contains(err.Error(), missingNode) {
			break
		}
		if err = register(ctx); err == nil {
			err = create(sessionNode)
		}
	}
	if err == nil {
		s.node.registered.Store(true)
	}
	if !lacksPermission(err) {
		return id, false, err
	}
	if err = create(""); err == nil {
		s.node.deniedAt.Store(new(s.clock.Now()))
	}
	return id, true, err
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

// checkNode finds out whether sessionNode can be used. A failed check changes nothing.
func (s *Store) checkNode(ctx context.Context) {
	switch err := s.registerNode(ctx); {
	case err == nil:
		s.node.registered.Store(true)
		s.node.deniedAt.Store(nil)
	case lacksPermission(err):
		s.node.deniedAt.Store(new(s.clock.Now()))
	}
}

// retryNode repeats a denied check once every nodeRetry, so that a running client benefits from a
// new permission or from another client's registration.
func (s *Store) retryNode(ctx context.Context) {
	at := s.node.deniedAt.Load()
	if at != nil && s.clock.Now().Sub(*at) >= nodeRetry && s.node.deniedAt.CompareAndSwap(at, new(s.clock.Now())) {
		s.checkNode(ctx)
	}
}

// diagnoseNode completes [Store.Advice] for a client that creates no sessions, such as quorum doctor.
func (s *Store) diagnoseNode(ctx context.Context) {
	if s.node.registered.Load() || s.node.denied() {
		s.retryNode(ctx)
	} else {
		s.checkNode(ctx)
	}
}

// misplaced reports whether a session belongs to the agent although sessionNode can now be used.
func (s *Store) misplaced(of *session) bool { return of.onAgent && !s.node.denied() }
