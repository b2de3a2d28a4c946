package consulstore

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/storekit/opener"
	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
)

// Opener returns the [quorum.Opener] for DSNs such as
//
//	consul://:TOKEN@10.0.0.1:8500?prefix=quorum
//
// Use consuls:// for TLS. The password is the ACL token. The default port is 8500, or 8501 with
// TLS. The parameters are:
//
//   - name: the store's name, which all clients must agree on; see [New]
//   - prefix: see [Prefix]
//   - dc: see [Datacenter]
//   - min-ttl: see [MinTTL]
//   - token_file: a file that contains the ACL token. It is read at most once a second, so the
//     token can be rotated while a lock is held.
//   - ca, cert and key (TLS only): PEM files with the certificate authority to trust
//     instead of the system's, the client certificate, and its private key. They are read
//     for every new connection.
//
// The environment variables of Consul's client are ignored. Namespaces and partitions are
// rejected. [Store.Close] closes the connections.
//
// The default name consists of the scheme, the host, the datacenter if given, and the prefix
// unless it is "quorum".
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"consul", "consuls"}, Open: open, Name: defaultName}
}

func defaultName(dsn *url.URL) string {
	place := url.URL{Scheme: dsn.Scheme, Opaque: dsn.Opaque, Host: dsn.Host}
	return opener.Name(place, dsn.Query(), map[string]string{"dc": "", "prefix": defaultPrefix})
}

func open(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
	hasPath := dsn.Path != "" && dsn.Path != "/"
	if dsn.Hostname() == "" || dsn.Opaque != "" || hasPath {
		return nil, fmt.Errorf("%w: a Consul DSN must have the form consul://:token@host:port?prefix=quorum", quorum.ErrInvalidOption)
	}
	if dsn.User.Username() != "" {
		return nil, fmt.Errorf("%w: a Consul DSN takes no user name; pass the ACL token as the password: consul://:TOKEN@host", quorum.ErrInvalidOption)
	}
	options, err := parseOptions(dsn)
	if err != nil {
		return nil, err
	}
	token, err := newACLToken(credentials.Register(ctx, dsn, credentialFields))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	client, conns, err := newClient(token)
	if err != nil {
		return nil, err
	}
	s, err := New(dsn.Query().Get("name"), client, options...)
	if err != nil {
		return nil, err
	}
	s.owned, s.connections.Drain = conns, conns.drain
	s.token = token
	return s, nil
}

// parseOptions converts the DSN's parameters to options and rejects unknown ones.
func parseOptions(dsn *url.URL) (options []Option, err error) {
	query := dsn.Query()
	for _, key := range []string{"ns", "namespace", "partition"} {
		if query.Has(key) {
			return nil, fmt.Errorf("%w: parameter %s: Consul Enterprise namespaces and partitions cannot be set in a DSN", quorum.ErrUnsupported, key)
		}
	}
	if err := opener.CheckParameters(dsn, "name", "prefix", "dc", "min-ttl", "token_file", "ca", "cert", "key"); err != nil {
		return nil, err
	}
	if query.Has("prefix") {
		options = append(options, Prefix(query.Get("prefix")))
	}
	if query.Has("dc") {
		options = append(options, Datacenter(query.Get("dc")))
	}
	if query.Has("min-ttl") {
		ttl, err := time.ParseDuration(query.Get("min-ttl"))
		if err != nil {
			return nil, fmt.Errorf("%w: min-ttl: %w", quorum.ErrInvalidOption, err)
		}
		options = append(options, MinTTL(ttl))
	}
	return options, nil
}

// idleConnections is the maximum number of idle connections in the pool.
const idleConnections = 64

func newClient(token *aclToken) (*api.Client, *connections, error) {
	dsn := token.source.DSN()
	files, err := tlsfiles.Follow(token.source.DSN, "consuls", "ca")
	if err != nil {
		return nil, nil, err
	}
	// Without a token, Consul's client would read the file in CONSUL_HTTP_TOKEN_FILE. dsnTransport
	// removes this one from every request.
	config := &api.Config{Address: dsn.Host, Scheme: "http", Token: "placeholder"}
	transport := &http.Transport{
		MaxIdleConnsPerHost: idleConnections,
		IdleConnTimeout:     time.Minute, // before common gateways drop a connection
		ForceAttemptHTTP2:   true,        // a custom TLS dialer would otherwise disable it
		DisableCompression:  true,        // compressing a response costs the agent more than producing it
	}
	port := ":8500"
	if files != nil {
		config.Scheme, port = "https", ":8501"
		transport.DialTLSContext = tlsDialer(files)
	}
	if dsn.Port() == "" {
		config.Address += port
	}
	config.HttpClient = &http.Client{Transport: dsnTransport{transport, token}}
	client, err := api.NewClient(config)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	return client, &connections{transport, url.URL{Scheme: config.Scheme, Host: config.Address}}, nil
}

// dsnTransport strips the settings that Consul's client takes from environment variables from every
// request, and adds the DSN's ACL token.
type dsnTransport struct {
	base  http.RoundTripper
	token *aclToken
}

func (o dsnTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	r.Header.Del("X-Consul-Token")
	if token := o.token.get(); token != "" {
		r.Header.Set("X-Consul-Token", token)
	}
	query := r.URL.Query()
	query.Del("ns")
	query.Del("partition")
	r.URL.RawQuery = query.Encode()
	response, err := o.base.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	return checkThrottling(response)
}

// connections is the pool of a client that [Opener] created.
type connections struct {
	*http.Transport
	agent url.URL
}

// drain implements [httpconn.Tracker.Drain]. It bypasses Consul's client, which cannot add a header
// to a single request.
func (c *connections) drain(ctx context.Context) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.agent.String()+"/v1/status/leader", nil)
	if err != nil {
		return
	}
	r.Close = true
	if response, err := c.RoundTrip(r); err == nil {
		_ = response.Body.Close()
	}
}

// Close closes idle connections. Those in use are closed when their requests finish.
func (c *connections) Close() error {
	c.CloseIdleConnections()
	return nil
}
