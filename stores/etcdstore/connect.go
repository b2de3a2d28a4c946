package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
)

// The etcd client waits for a connection until a request's deadline, and then reports only a timeout. A caller whose
// server is down should instead learn the cause immediately, such as "connection refused", and that its request was
// never sent. The store therefore checks the connection's state before a call.

var errClosed = errors.New("the store is closed")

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

// connect waits for a connection and the first login, and fails if no member is reachable. It then resets
// gRPC's backoff, which could otherwise delay the next attempt by minutes.
func (s *Store) connect(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return quorum.Undelivered(err)
	}
	conn := s.client.ActiveConnection()
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			if err := s.account.awaitFirstLogin(ctx); err != nil {
				return quorum.Undelivered(explain(err))
			}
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
