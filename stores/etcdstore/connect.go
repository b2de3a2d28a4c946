package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/neterror"
)

// openedClient is the client of a store created by [Opener]. It is created at the first request,
// because clientv3.New contacts the server to check a password, and opening a quorum must succeed
// even if one server is down.
type openedClient struct {
	config clientv3.Config // cancel cancels its Context
	cancel context.CancelFunc

	mu     sync.Mutex
	made   *clientAttempt // the current attempt; nil initially and after a failure
	closed bool
}

// clientAttempt is one attempt to create a client, shared by all calls.
type clientAttempt struct {
	members int
	done    chan struct{} // closed once client and err are set
	client  *clientv3.Client
	err     error
}

func newOpenedClient(config clientv3.Config) *openedClient {
	o := &openedClient{config: config}
	o.config.Context, o.cancel = context.WithCancel(context.Background())
	return o
}

var errClosed = errors.New("the store is closed")

// get returns the client, creating it if necessary.
func (o *openedClient) get(ctx context.Context) (*clientv3.Client, error) {
	o.mu.Lock()
	if o.closed {
		o.mu.Unlock()
		return nil, errClosed
	}
	made := o.made
	if made == nil {
		made = &clientAttempt{members: len(o.config.Endpoints), done: make(chan struct{})}
		o.made = made
		go o.make(made) // ends when the server responds, after 2 s, or on Close
	}
	o.mu.Unlock()
	select {
	case <-made.done:
		return made.client, made.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (o *openedClient) make(made *clientAttempt) {
	defer close(made.done)
	config := o.config
	config.DialOptions = append(config.DialOptions, grpc.WithChainUnaryInterceptor(made.failFast))
	made.client, made.err = clientv3.New(config)
	if made.err != nil {
		made.err = fmt.Errorf("connect: %w", made.err)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.made = nil // the next call tries again
	}
}

// failFast makes the initial authentication fail as soon as no server is reachable. The client
// would otherwise wait for its DialTimeout and hide the cause. It also skips members that have no
// leader, which the client does not.
func (m *clientAttempt) failFast(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	select {
	case <-m.done:
		return next(ctx, method, req, reply, c, options...)
	default:
	}
	var err error // as gRPC returned it, which the client's interceptor expects
	_, _ = retryRejected(ctx, m.members, func(ctx context.Context) (any, error) {
		err = next(ctx, method, req, reply, c, append(options, grpc.WaitForReady(false))...)
		return nil, rpctypes.Error(err)
	})
	if why := unreachable(err); why != nil {
		return why
	}
	return err
}

func (o *openedClient) close() error {
	o.mu.Lock()
	made := o.made
	o.made, o.closed = nil, true
	o.mu.Unlock()
	o.cancel()
	if made == nil {
		return nil
	}
	<-made.done
	if made.client == nil {
		return nil
	}
	return made.client.Close()
}

// unreachable extracts the cause from a gRPC connection error, and returns nil for other errors. A
// connection error looks like this:
//
//	connection error: desc = "transport: Error while dialing: dial tcp 10.0.0.1:2379: connect: connection refused"
func unreachable(err error) error {
	why := status.Convert(err).Message()
	if status.Code(err) != codes.Unavailable || strings.HasPrefix(why, "etcdserver: ") { // sent by a server
		return nil
	}
	if _, quoted, found := strings.Cut(why, "connection error: desc = "); found {
		if text, err := strconv.Unquote(quoted); err == nil {
			why = text
		}
	}
	for _, prefix := range []string{"transport: ", "Error while dialing: "} {
		why = strings.TrimPrefix(why, prefix)
	}
	cause := neterror.ExplainTLS(errors.New(why))
	if strings.HasSuffix(why, "broken pipe") || strings.HasSuffix(why, "connection reset by peer") {
		cause = &neterror.TLSError{Err: fmt.Errorf(
			"the server closed the connection immediately; does it speak TLS on this port? If so, it may require a client certificate: %w", cause)}
	}
	return &neterror.UnreachableError{Err: fmt.Errorf("no cluster member is reachable: %w", cause)}
}

// probeConnection returns the reason why the client is disconnected, or nil if it has connected in the
// meantime. Its request needs no permission and fails immediately without a connection.
func probeConnection(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := etcdserverpb.NewMaintenanceClient(conn).Status(ctx, &etcdserverpb.StatusRequest{})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return unreachable(err)
}

// connect waits for a connection, and fails if none can be established. After a failure it resets
// gRPC's backoff, which could otherwise delay the next attempt by minutes.
func (s *Store) connect(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return quorum.Undelivered(err)
	}
	if s.opened != nil {
		client, err := s.opened.get(ctx)
		if err != nil {
			return quorum.Undelivered(explain(err))
		}
		s.connected.Store(client)
	}
	conn := s.client().ActiveConnection()
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Shutdown:
			return quorum.Undelivered(errClosed)
		case connectivity.TransientFailure:
			if err := probeConnection(ctx, conn); err != nil {
				conn.ResetConnectBackoff()
				return quorum.Undelivered(err)
			}
		case connectivity.Idle:
			conn.Connect()
		}
		if !conn.WaitForStateChange(ctx, state) {
			return quorum.Undelivered(ctx.Err())
		}
	}
}
