package consulstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
)

// credentialFields are the parts of a DSN that can be rotated, in addition to the token.
var credentialFields = credentials.Fields{Parameters: []string{"token_file", "ca", "cert", "key"}}

// tokenFileInterval is the minimum time between two reads of a token file.
const tokenFileInterval = time.Second

// aclToken provides the current ACL token of a DSN. It is safe for concurrent use.
type aclToken struct {
	source *credentials.Source

	mu     sync.Mutex
	dsn    *url.URL // from which token was read
	readAt time.Time
	token  string
}

func newACLToken(source *credentials.Source) (*aclToken, error) {
	token, err := readToken(source.DSN())
	return &aclToken{source: source, dsn: source.DSN(), readAt: time.Now(), token: token}, err
}

// get returns the token. While its file is missing or invalid, as it may be during a replacement,
// the last valid token applies.
func (t *aclToken) get() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if dsn := t.source.DSN(); dsn != t.dsn || time.Since(t.readAt) >= tokenFileInterval {
		t.dsn, t.readAt = dsn, time.Now()
		if token, err := readToken(dsn); err == nil {
			t.token = token
		}
	}
	return t.token
}

func readToken(dsn *url.URL) (string, error) {
	token, _ := dsn.User.Password()
	file := dsn.Query().Get("token_file")
	if file == "" {
		return token, nil
	}
	if token != "" {
		return "", errors.New("the DSN has both a token and token_file; remove one")
	}
	token, err := credentials.ReadFile(file, "token")
	if err != nil {
		return "", fmt.Errorf("token_file: %w", err)
	}
	return token, nil
}

// tlsDialer secures each connection with the current contents of a DSN's PEM files. net/http
// performs the handshake.
func tlsDialer(files *tlsfiles.Files) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		config := files.Config()
		config.ServerName, _, _ = net.SplitHostPort(addr) // the dial has validated addr
		config.NextProtos = []string{"h2", "http/1.1"}
		return tls.Client(conn, config), nil
	}
}
