package consulstore_test

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// opened returns a store whose client was created from a DSN.
func opened(t *testing.T, addr string) quorum.Store {
	return acceptance.MustOpen(t, consulstore.Opener(), "consul://"+addr+"?name=a&min-ttl=1s")
}

// TestWatchesBeyondTheDedicatedConnections checks that shared queries and polls report the
// same events as dedicated ones.
func TestWatchesBeyondTheDedicatedConnections(t *testing.T) {
	holder, node := fresh(t)
	s := store(t, client(t, node.Addr))
	var checks []func()
	for i := range 20 {
		key := strconv.Itoa(i)
		held, first, second := longRequest(key), waiter(owner(), 1), waiter(owner(), 2)
		first.Key, second.Key = key, key
		mustAcquire(t, holder, held)
		mustWait(t, holder, first)
		turns, ends := watch(t, s, key), watch(t, holder, key)
		mustWait(t, s, second)
		checks = append(checks, func() {
			mustRelease(t, holder, held)
			wantWake(t, turns, quorum.WakeNext, quorum.WakeChanged) // only the wake key reports this
			wantWake(t, ends, quorum.WakeChanged, quorum.WakeTurn)
		})
	}
	checks[len(checks)-1]()
	checks[len(checks)-2]()
	checks[0]()
}

func TestConnectionLimitIsRetriedAndExplained(t *testing.T) {
	_, node := fresh(t)
	var rejections atomic.Int32
	s := intercepted(t, node, func(*http.Request) (*http.Response, error) {
		if rejections.Add(-1) < 0 {
			return nil, nil
		}
		w := httptest.NewRecorder()
		http.Error(w, "Your IP is issuing too many concurrent connections, please rate limit your calls", http.StatusTooManyRequests)
		return w.Result(), nil
	})
	r := longRequest("k")
	rejections.Store(2)
	mustAcquire(t, s, r)
	rejections.Store(4)
	mustExtend(t, s, r)
	rejections.Store(100)
	err := s.Release(t.Context(), r)
	if wantOutcome(t, err, quorum.OutcomeUndelivered); !strings.Contains(err.Error(), "http_max_conns_per_client") {
		t.Errorf("the error does not name the setting: %v", err)
	}
}

func TestTLSUsesHTTP2(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Consul(t, testserver.ConsulTLS(c.CA, c.Server.Cert, c.Server.Key))
	s := acceptance.MustOpen(t, consulstore.Opener(), "consuls://"+node.AddrTLS+"?ca="+c.CA+"&cert="+c.Client.Cert+"&key="+c.Client.Key)
	var protocol string
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
		TLSHandshakeDone: func(state tls.ConnectionState, _ error) { protocol = state.NegotiatedProtocol },
	})
	if _, err := s.(quorum.Lister).List(ctx, voteRequest("", owner()), ""); err != nil || protocol != "h2" {
		t.Errorf("negotiated %q (%v), want h2", protocol, err)
	}
}

func TestLeasesSurviveALeaderChangeUnderLoad(t *testing.T) {
	t.Parallel()
	nodes := testserver.ConsulCluster(t, 3)
	leader := awaitVoters(t, nodes)
	s := opened(t, testserver.ConsulAgent(t, nodes).Addr)
	l := locker(t, s, quorum.TTL(time.Minute), quorum.RenewEvery(2*time.Second),
		quorum.CallLimit(3*time.Second), quorum.ReleaseLimit(time.Minute))
	await(t, "initialization", func() bool { return l.Init(t.Context()) == nil })
	leases := make([]*quorum.Lease, soak.Pick(30, 500))
	for i := range leases {
		leases[i] = mustLock(t, l, "held "+strconv.Itoa(i))
	}

	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer func() { stop(); workers.Wait() }()
	cycles := make([]atomic.Int64, soak.Pick(8, 64))
	for i := range cycles {
		workers.Go(func() {
			for last := int64(0); ; cycles[i].Add(1) {
				lease, err := l.Acquire(ctx, "busy "+strconv.Itoa(i), quorum.WaitForever())
				if err != nil {
					return // unless the test is over, awaitProgress fails
				}
				if lease.Token() <= last {
					t.Errorf("token %d after %d", lease.Token(), last)
				}
				last = lease.Token()
				_ = lease.Release(ctx) // the locker retries a release that fails
			}
		})
	}
	awaitProgress := func() {
		for i := range cycles {
			cycles[i].Store(0)
		}
		for i := range cycles {
			acceptance.Poll(t, time.Minute, "every worker to make progress", func() bool { return cycles[i].Load() >= 3 })
		}
	}
	awaitProgress()
	nodes[leader].Stop()
	killed := time.Now()
	awaitProgress()
	t.Logf("all workers had resumed %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
	stop()
	for _, lease := range leases {
		await(t, "a renewal by the new leader", func() bool { return lease.Extend(t.Context(), time.Minute) == nil || lease.Err() != nil })
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	}
}

// awaitVoters waits until all nodes vote in Raft, and returns the index of the leader.
func awaitVoters(t *testing.T, nodes []*testserver.ConsulNode) (leader int) {
	c := client(t, nodes[0].Addr)
	acceptance.Poll(t, 2*time.Minute, "all servers to become voters", func() bool {
		raft, err := c.Operator().RaftGetConfiguration(nil)
		if err != nil || len(raft.Servers) < len(nodes) || slices.ContainsFunc(raft.Servers, func(s *api.RaftServer) bool { return !s.Voter }) {
			return false
		}
		leader = slices.IndexFunc(nodes, func(n *testserver.ConsulNode) bool {
			self, err := client(t, n.Addr).Agent().NodeName()
			return err == nil && slices.ContainsFunc(raft.Servers, func(s *api.RaftServer) bool { return s.Leader && s.Node == self })
		})
		return leader >= 0
	})
	return leader
}

// overHTTP2 opens a store that reaches the node through an HTTP/2 proxy, and counts its connections.
// intercept reports whether it has responded to a request.
func overHTTP2(t *testing.T, node *testserver.ConsulNode, intercept func(http.ResponseWriter, *http.Request) bool) (quorum.Store, *atomic.Int32) {
	t.Helper()
	c := testserver.NewCertificates(t)
	pair, err := tls.LoadX509KeyPair(c.Server.Cert, c.Server.Key)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	quiet, connections := log.New(io.Discard, "", 0), new(atomic.Int32)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.Addr})
	proxy.ErrorLog = quiet
	server := &httptest.Server{
		Listener: listener, EnableHTTP2: true, TLS: &tls.Config{Certificates: []tls.Certificate{pair}},
		Config: &http.Server{
			ErrorLog: quiet,
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !intercept(w, r) {
					proxy.ServeHTTP(w, r)
				}
			}),
			ConnState: func(_ net.Conn, state http.ConnState) {
				if state == http.StateNew {
					connections.Add(1)
				}
			},
		},
	}
	server.StartTLS()
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	return acceptance.MustOpen(t, consulstore.Opener(), "consuls://"+listener.Addr().String()+"?name=a&min-ttl=1s&ca="+c.CA), connections
}

func TestReconnectingSparesRequestsInFlight(t *testing.T) {
	_, node := fresh(t)
	var failing atomic.Bool
	arrived, resume := make(chan struct{}), make(chan struct{})
	s, connections := overHTTP2(t, node, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("keys") {
			close(arrived)
			select {
			case <-resume:
			case <-r.Context().Done():
			}
		} else if failing.CompareAndSwap(true, false) {
			http.Error(w, "No known Consul servers", http.StatusInternalServerError)
			return true
		}
		return false
	})
	listed := make(chan error, 1)
	go func() { // ends with the request, which has a timeout
		_, err := s.(quorum.Lister).List(t.Context(), longRequest(""), "")
		listed <- err
	}()
	<-arrived
	failing.Store(true)
	cycle(t, s, "k") // the acquisition is repeated on a new connection
	close(resume)
	if err := <-listed; err != nil || connections.Load() != 2 {
		t.Errorf("List = %v with %d connections, want success and 2", err, connections.Load())
	}
}

func TestResetConnectionsCostNoCall(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Consul(t, testserver.ConsulTLS(c.CA, c.Server.Cert, c.Server.Key))
	declareNew(t, store(t, client(t, node.Addr)))

	t.Run("HTTP/1", func(t *testing.T) {
		p := testserver.NewProxy(t, node.Addr)
		s, r := opened(t, p.Addr), longRequest("plain")
		reset := func() {
			acceptance.FillPool(t, p, func() { _, _ = s.(quorum.Lister).List(t.Context(), longRequest(""), "") })
			p.ResetExisting()
		}
		reset()
		mustAcquire(t, s, r)
		reset()
		mustExtend(t, s, r)
		reset()
		mustRelease(t, s, r)
	})
	t.Run("HTTP/2", func(t *testing.T) {
		p, r := testserver.NewProxy(t, node.AddrTLS), longRequest("secure")
		s := acceptance.MustOpen(t, consulstore.Opener(),
			"consuls://"+p.Addr+"?name=a&min-ttl=1s&ca="+c.CA+"&cert="+c.Client.Cert+"&key="+c.Client.Key)
		mustAcquire(t, s, r)
		p.ResetExisting()
		mustRelease(t, s, r)
	})
}
