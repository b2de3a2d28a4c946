package consulstore

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// unknownToken appears in the error of a server that does not recognize the ACL token.
const unknownToken = "ACL not found"

// rejections maps substrings of the server's errors to remedies.
var rejections = []struct {
	text, remedy string
	sentinel     error // an additional error to wrap, or nil
	noEffect     bool  // the request certainly had no effect
}{
	{"Permission denied", "the ACL token lacks a permission; grant it policy write on key_prefix for the store's prefix, " +
		`key "quorum-server", session_prefix "" and node "quorum-sessions"`, nil, true},
	{unknownToken, "the server does not recognize the ACL token; check the token, or retry if the server has just started", nil, true},
	{missingNode, "the session's node is not in the catalog; retry if the agent has just started", nil, true},
	{"Invalid Session TTL", "the servers' session_ttl_min exceeds the store's MinTTL; set both to the same value", quorum.ErrInvalidTTL, true},
	{"Consul Enterprise feature", "this server does not support namespaces or partitions; remove them from the client's configuration",
		quorum.ErrUnsupported, true},
	{"path traversal", `this version of Consul rejects keys that contain ".."; use a prefix without consecutive dots`, nil, true},
	{"too large", "the lock has too many readers or waiters for the server's transaction size limit", nil, true},
	{"No path to datacenter", "the datacenter is unknown or unreachable; check its name", nil, true},
	{"No cluster leader", "the cluster has no leader; check that a majority of its servers is running", nil, false},
}

// explain adds a remedy to a client error, and reports whether the request certainly had no effect.
func explain(err error) (_ error, noEffect bool) {
	if err == nil {
		return nil, false
	}
	if tooManyConnections(err) {
		return fmt.Errorf("the agent accepts no more connections from this address; raise its limits.http_max_conns_per_client, "+
			"or use HTTP/2 (consuls://): %w", err), true
	}
	if rateLimited(err) {
		return fmt.Errorf("the request exceeded a rate limit; raise limits.rpc_rate on the agent or limits.request_limits on the servers: %w", err), true
	}
	text := err.Error()
	if lacksPermission(err) {
		err = request.Classify(err, fs.ErrPermission)
	}
	if errors.Is(err, errNodeDenied) { // it includes the remedy
		return err, true
	}
	for _, r := range rejections {
		switch {
		case !strings.Contains(text, r.text):
		case r.sentinel != nil:
			return fmt.Errorf("%w: %s: %w", r.sentinel, r.remedy, err), r.noEffect
		default:
			return fmt.Errorf("%s: %w", r.remedy, err), r.noEffect
		}
	}
	return neterror.ExplainTLS(err), neterror.NotConnected(err) || errors.Is(err, errNoSlot)
}

// explain is like the function of that name, but blames a missing token for a missing permission.
func (s *Store) explain(err error) (_ error, noEffect bool) {
	if s.token == nil || s.token.get() != "" || !lacksPermission(err) {
		return explain(err)
	}
	return fmt.Errorf("the server requires an ACL token, but the DSN has none, and CONSUL_HTTP_TOKEN is ignored; "+
		"use consul://:TOKEN@host or token_file: %w", request.Classify(err, request.ErrLoginRejected)), true
}

// unavailable reports whether the agent, or a proxy in front of it, responded with an error other
// than a known rejection of the request itself. Consul's client omits the status for a read
// transaction.
func unavailable(err error) bool {
	if _, noEffect := explain(err); err == nil || noEffect {
		return false
	}
	return strings.HasPrefix(err.Error(), "Failed request: ") || strings.HasPrefix(err.Error(), "Unexpected response code: ")
}

// denied reports whether the ACL token lacks a required permission.
func denied(err error) bool {
	if err == nil {
		return false
	}
	var status api.StatusError
	return (errors.As(err, &status) && status.Code == http.StatusForbidden) || strings.Contains(err.Error(), "Permission denied")
}

// lacksPermission is like denied, but excludes a token that the server does not recognize, which may
// be temporary.
func lacksPermission(err error) bool {
	return denied(err) && !strings.Contains(err.Error(), unknownToken)
}

// Advice implements [quorum.Adviser].
func (s *Store) Advice() (advice []string) {
	if s.node.missing() {
		advice = append(advice, "the store grants no locks: "+nodeProblem)
	}
	if s.identityDenied.Load() {
		advice = append(advice, "the ACL token cannot write the key "+identityKey+", so two stores that point to the same cluster "+
			"are not detected; grant it policy write on key \""+identityKey+"\"")
	}
	return advice
}
