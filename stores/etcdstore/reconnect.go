package etcdstore

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// A gateway can drop a connection without telling either side, and a frozen member keeps its connections open. gRPC
// continues to send requests on both, and each times out. For example, with one of three members frozen, every third
// request would hang. After a timeout, the store therefore makes the client open new connections, which only working
// members accept.

// reconnectEvery limits how often timeouts cause a reconnection, to avoid adding load to a server
// that is merely slow.
const reconnectEvery = 5 * time.Second

// idleAfter is how long a store must have been without a response before it suspects that a gateway
// has dropped its connections. Keepalives cannot prevent that: they stop while the process is frozen,
// and etcd closes the connection of a client that sends them without an open stream.
const idleAfter = 10 * time.Second

// noteResponse records that the client's connections work.
func (s *Store) noteResponse() { s.responded.Store(time.Now().UnixNano()) }

// idle reports whether the connections may have been dropped for lack of traffic. It uses the wall
// clock, which includes the time during which the machine was suspended.
func (s *Store) idle() bool { return time.Now().UnixNano()-s.responded.Load() > int64(idleAfter) }

// endpointsMu serializes reconnections. It is global because several stores may share a client, and
// one must not mistake the temporary endpoints of another for the list to restore.
var endpointsMu sync.Mutex

// reconnect replaces the client's connections after a timeout. A NAT or load balancer may have
// dropped them silently, which gRPC detects only if keepalives are configured. A frozen member does
// not complete the new handshake, and so receives no further requests.
//
// Calls and watches in flight continue on the old connections. connected is the value of
// s.reconnected when the call started; if another call has reconnected since, reconnect only
// waits until that call has replaced the connections.
func (s *Store) reconnect(connected int64) {
	endpointsMu.Lock()
	defer endpointsMu.Unlock()
	now := time.Now().UnixNano()
	if now-connected < int64(reconnectEvery) || !s.reconnected.CompareAndSwap(connected, now) {
		return
	}
	// gRPC drops the connections to removed endpoints. The temporary endpoints lead to the same
	// servers, because concurrent requests would fail if none were reachable.
	client := s.client
	endpoints := client.Endpoints()
	aliases := make([]string, len(endpoints))
	for i, e := range endpoints {
		aliases[i] = endpointAlias(e)
	}
	client.SetEndpoints(aliases...)
	if slices.Equal(client.Endpoints(), aliases) { // otherwise the application has set new endpoints
		client.SetEndpoints(endpoints...)
	}
}

var portSuffix = regexp.MustCompile(`:(\d+/?)$`)

// endpointAlias adds a leading zero to the port of an endpoint, so that gRPC treats it as a different
// address. It returns a Unix socket unchanged, since no network can drop such a connection.
func endpointAlias(endpoint string) string {
	if strings.HasPrefix(endpoint, "unix:") || strings.HasPrefix(endpoint, "unixs:") {
		return endpoint
	}
	return portSuffix.ReplaceAllString(endpoint, ":0$1")
}
