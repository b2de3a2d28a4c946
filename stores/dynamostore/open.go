package dynamostore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// maxIdle is how long a connection may be idle and still be used. Gateways drop idle connections
// silently, and a write that gets no response cannot be repeated. A shorter limit would cost a job
// that runs every minute a handshake each time.
var maxIdle = 90 * time.Second

// Opener returns the [quorum.Opener] for DSNs such as
//
//	dynamodb://locks?region=eu-west-1
//	dynamodb:///arn:aws:dynamodb:eu-west-1:111122223333:table/locks
//
// where locks is the table. An ARN also sets the region. The parameters are optional:
//
//   - name: the store's name, which all clients must share. The default consists of the table, and
//     the region and the endpoint's host if the DSN has them.
//   - region, endpoint: override the SDK's configuration. The endpoint is an http or https URL.
//   - create: if true, the store runs [Store.Setup] when a call finds the table missing
//   - cacert, cert, key: the PEM files of a certificate authority, a client certificate and its key
//
// Credentials come from the SDK's default chain. The SDK's configuration is loaded when a DSN is
// opened, and credentials are retrieved by the first request. The endpoint and the PEM files do not apply
// to the services that issue credentials. With create, a client that has the wrong region or account
// creates a second table.
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"dynamodb"}, Open: open, Name: nameOf}
}

// tableOf returns the table's name or ARN. An ARN is the DSN's path, because a host cannot contain it.
func tableOf(dsn *url.URL) string {
	if path := strings.Trim(dsn.Path, "/"); dsn.Host == "" && strings.HasPrefix(path, "arn:") {
		return path
	}
	return dsn.Host
}

// nameOf omits the account of an ARN, so that clients share a store whichever form they use.
func nameOf(dsn *url.URL) string {
	query, place := dsn.Query(), url.Values{}
	table, region := splitARN(tableOf(dsn))
	region = cmp.Or(region, query.Get("region"))
	if region != "" {
		place.Set("region", region)
	}
	if endpoint, err := url.Parse(query.Get("endpoint")); err == nil && endpoint.Host != "" {
		place.Set("endpoint", strings.ToLower(endpoint.Host))
	}
	return strings.TrimSuffix("dynamodb://"+table+"?"+strings.ReplaceAll(place.Encode(), "%3A", ":"), "?")
}

func open(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
	if err := kvstore.CheckParameters(dsn, "region", "endpoint", "create", "cacert", "cert", "key"); err != nil {
		return nil, err
	}
	tlsConfig, err := kvstore.TLSConfig(ctx, dsn)
	if err != nil {
		return nil, err
	}
	d, err := connect(ctx, dsn, tlsConfig)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	store, err := newStore(dsn.Query().Get("name"), d)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// connect returns a driver with its own client. It sends no request.
func connect(ctx context.Context, dsn *url.URL, tlsConfig func() *tls.Config) (*driver, error) {
	query, table := dsn.Query(), tableOf(dsn)
	_, region := splitARN(table)
	region = cmp.Or(region, query.Get("region"))
	create, err := strconv.ParseBool(query.Get("create"))
	hasHostAndPath := dsn.Host != "" && strings.Trim(dsn.Path, "/") != "" // either one names the table
	switch {
	case err != nil && query.Has("create"):
		return nil, errors.New("create must be true or false")
	case dsn.User != nil:
		return nil, errors.New("a dynamodb DSN takes no credentials; configure an IAM role, a profile or the AWS_ environment variables")
	case dsn.Fragment != "": // it could hide the endpoint or the region
		return nil, errors.New("the text after # would be ignored; use %23 for a literal #")
	case query.Get("region") != "" && query.Get("region") != region:
		return nil, fmt.Errorf("the table's ARN is in region %s, but region is %s; remove that parameter", region, query.Get("region"))
	case table == "" || dsn.Port() != "" || hasHostAndPath:
		return nil, errors.New("a dynamodb DSN has the form dynamodb://table?region=eu-west-1 or dynamodb:///ARN, optionally with endpoint=https://host:port")
	}
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(region),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode "auto" would query the instance metadata now
		config.WithHTTPClient(credentialsClient()))
	if err != nil {
		return nil, fmt.Errorf("load the AWS configuration: %w", err)
	}
	if cfg.Region == "" {
		return nil, errors.New("no AWS region is configured; add region= to the DSN, or set AWS_REGION")
	}
	transport := cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport() // a copy, with the roots from AWS_CA_BUNDLE
	transport.DisableKeepAlives, transport.MaxIdleConnsPerHost = false, transport.MaxIdleConns
	transport.IdleConnTimeout = maxIdle
	// With HTTP/2, requests would keep using a connection after it has timed out.
	transport.ForceAttemptHTTP2 = false
	transport.TLSNextProto = nil
	transport.TLSClientConfig.NextProtos = nil
	customTLS := query.Has("cacert") || query.Has("cert")
	if customTLS {
		useTLS(transport, tlsConfig)
	}
	client := dynamodb.NewFromConfig(cfg, func(o *dynamodb.Options) {
		o.HTTPClient = &http.Client{Transport: pool{transport}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		if query.Has("endpoint") {
			o.BaseEndpoint = aws.String(query.Get("endpoint"))
		}
	})
	if endpoint := client.Options().BaseEndpoint; endpoint != nil {
		if err := checkEndpoint(*endpoint, customTLS); err != nil {
			return nil, err
		}
	}
	return &driver{client: client, table: table, create: create, closeIdle: transport.CloseIdleConnections}, nil
}

// pool closes its idle connections when a request times out or finds one of them dead, because whatever
// dropped one connection has probably dropped the others. A timeout while connecting is exempt:
// CloseIdleConnections would abort that attempt, so a client that needs longer than one call to connect
// would never succeed.
type pool struct{ transport *http.Transport }

func (p pool) RoundTrip(r *http.Request) (*http.Response, error) {
	var connected, wasIdle atomic.Bool
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		connected.Store(true)
		wasIdle.Store(info.WasIdle)
	}})
	response, err := p.transport.RoundTrip(r.WithContext(ctx))
	timedOut := connected.Load() && errors.Is(ctx.Err(), context.DeadlineExceeded)
	reset := wasIdle.Load() && ctx.Err() == nil
	if err != nil && (timedOut || reset) {
		p.transport.CloseIdleConnections()
	}
	return response, err
}

// credentialsClient returns the client for credential providers. It keeps no connections, because Close
// could not close them. It needs a timeout, because the SDK retrieves credentials without the caller's
// deadline, and all later calls wait for the same request.
func credentialsClient() *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTimeout(10 * time.Second).
		WithTransportOptions(func(t *http.Transport) { t.DisableKeepAlives = true })
}

func checkEndpoint(endpoint string, customTLS bool) error {
	u, err := url.Parse(endpoint)
	switch {
	case err == nil && (u.Scheme == "dax" || u.Scheme == "daxs"):
		return fmt.Errorf("%w: DAX is a cache and cannot serve locks; use a DynamoDB endpoint", quorum.ErrUnsupported)
	case err != nil || !isEndpoint(u):
		return errors.New("the endpoint must have the form https://host:port or http://host:port")
	case u.Scheme == "http" && customTLS:
		return errors.New("cacert, cert and key require TLS; use an https:// endpoint")
	}
	return nil
}

// isEndpoint reports whether u is an HTTP or HTTPS URL with a host, and without credentials or parameters.
func isEndpoint(u *url.URL) bool {
	if u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	return u.Host != "" && u.User == nil && u.RawQuery == ""
}

// useTLS makes each new connection use the current contents of the DSN's PEM files.
func useTLS(transport *http.Transport, tlsConfig func() *tls.Config) {
	roots := transport.TLSClientConfig.RootCAs
	current := func() *tls.Config {
		c := tlsConfig()
		if c.RootCAs == nil {
			c.RootCAs = roots
		}
		return c
	}
	transport.TLSClientConfig = current() // for connections through a proxy
	transport.DialTLSContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 30 * time.Second}, Config: current()}
		return dialer.DialContext(ctx, network, addr)
	}
}
