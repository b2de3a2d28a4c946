package etcdstore

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
)

// fileCredentials secures each connection with the current contents of a DSN's PEM files.
type fileCredentials struct {
	credentials.TransportCredentials
	files *tlsfiles.Files
}

func newFileCredentials(files *tlsfiles.Files) fileCredentials {
	return fileCredentials{credentials.NewTLS(files.Config()), files}
}

func (c fileCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(c.files.Config()).ClientHandshake(ctx, authority, conn)
}

func (c fileCredentials) Clone() credentials.TransportCredentials {
	return fileCredentials{c.TransportCredentials.Clone(), c.files}
}
