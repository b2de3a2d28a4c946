package mongostore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/connstring"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// Opener returns the [quorum.Opener] for DSNs such as
//
//	mongodb://user:password@10.0.0.1:27017,10.0.0.2:27017/locks?replicaSet=rs0&tls=true
//	mongodb+srv://user:password@cluster.example.com/locks
//
// It accepts the parameters of the MongoDB driver, and:
//
//   - name: the store's name, which all clients must share
//   - collection, clock_skew: see [Collection] and [ClockSkew]
//   - cacert, cert, key: PEM files that enable TLS, and are read again for each connection
//
// The driver's TLS parameters, such as tlsCAFile, are read only once, and cannot be combined with those three.
//
// Opening neither resolves names nor contacts a server. The default name consists of the scheme,
// the sorted hosts, the database and any non-default collection.
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"mongodb", "mongodb+srv"}, Open: open, Name: nameOf}
}

func nameOf(dsn *url.URL) string {
	hosts := strings.Split(dsn.Host, ",")
	for i, host := range hosts {
		if _, _, err := net.SplitHostPort(host); err != nil && dsn.Scheme == "mongodb" {
			hosts[i] += ":27017"
		}
	}
	slices.Sort(hosts)
	name := url.URL{Scheme: dsn.Scheme, Host: strings.Join(slices.Compact(hosts), ","), Path: strings.TrimRight(dsn.Path, "/")}
	if collection := dsn.Query().Get("collection"); collection != "" && collection != defaultCollection {
		name.RawQuery = url.Values{"collection": {collection}}.Encode()
	}
	return name.String()
}

func open(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
	query, database := dsn.Query(), strings.Trim(dsn.Path, "/")
	badSRVHost := dsn.Scheme == "mongodb+srv" && strings.ContainsAny(dsn.Host, ",:") // DNS supplies the hosts and ports
	if dsn.Host == "" || dsn.Fragment != "" || badSRVHost {
		return nil, fmt.Errorf("%w: a MongoDB DSN has the form mongodb://host:port,host:port/database or mongodb+srv://host/database", quorum.ErrInvalidOption)
	}
	if database == "" { // as in the connection strings that Atlas shows
		return nil, fmt.Errorf("%w: the DSN names no database; add one after the hosts, as in %s://host/locks?name=a", quorum.ErrInvalidOption, dsn.Scheme)
	}
	for host := range strings.SplitSeq(dsn.Host, ",") {
		if err := checkHost(host); err != nil {
			return nil, err
		}
	}
	c := &connector{uri: url.URL{Scheme: dsn.Scheme, User: dsn.User, Host: dsn.Host, Path: "/" + database}}
	var err error
	if query.Has("cacert") || query.Has("cert") || query.Has("key") {
		if c.dialer, err = kvstore.TLSConfig(ctx, dsn); err != nil {
			return nil, err
		}
	}
	settings, err := c.parse(query)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	c.credentials = kvstore.Credentials(ctx, dsn)
	store, err := newStore(query.Get("name"), &driver{client: c.client, report: c.report, unlessPaused: c.unlessPaused, database: database}, c.close, settings)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// foreignParameters appear in connection strings for other drivers, and cannot matter to the store.
var foreignParameters = []string{"serverselectiontryonce", "uuidrepresentation", "waitqueuemultiple", "waitqueuetimeoutms", "wtimeout", "wtimeoutms"}

// parse returns the store's options, and adds the other parameters to c.uri. The MongoDB driver
// would ignore an unknown parameter, and does not name an invalid one.
func (c *connector) parse(query url.Values) (settings []Option, err error) {
	kept, offline := url.Values{}, url.Values{}
	for _, key := range slices.Sorted(maps.Keys(query)) {
		switch lower, value := strings.ToLower(key), query.Get(key); {
		case key == "name" || key == "cacert" || key == "cert" || key == "key":
		case slices.Contains(foreignParameters, lower), lower == "authmechanism" && strings.EqualFold(value, "default"):
		case key == "collection":
			settings = append(settings, Collection(value))
		case key == "clock_skew":
			skew, err := time.ParseDuration(value)
			if err != nil {
				return nil, errors.New("clock_skew must be a duration, such as 500ms")
			}
			settings = append(settings, ClockSkew(skew))
		case c.dialer != nil && configuresTLS(key, value):
			return nil, fmt.Errorf("%s cannot be combined with cacert, cert and key, which enable and configure TLS", key)
		case c.uri.Scheme == "mongodb+srv" && (lower == "srvservicename" || lower == "srvmaxhosts"):
			kept[key] = query[key]
		default:
			one, err := connstring.Parse("mongodb://host/?" + url.Values{key: query[key]}.Encode())
			if errors.Is(err, connstring.ErrInvalidOption) {
				return nil, fmt.Errorf("the parameter %s has an invalid value; see the MongoDB manual on connection strings", key)
			}
			if err == nil && len(one.UnknownOptions) > 0 {
				return nil, fmt.Errorf("MongoDB DSNs have no parameter %q; use those of the MongoDB driver, or name, collection, clock_skew, cacert, cert and key", key)
			}
			kept[key], offline[key] = query[key], query[key]
		}
	}
	c.uri.RawQuery = kept.Encode()
	check := c.uri
	check.Scheme, check.RawQuery = "mongodb", offline.Encode() // the driver resolves an SRV name while it parses
	return settings, options.Client().ApplyURI(check.String()).Validate()
}

// configuresTLS reports whether a parameter concerns TLS, and does more than enable it as tls=true and ssl=true do.
func configuresTLS(key, value string) bool {
	lower := strings.ToLower(key)
	concernsTLS := strings.HasPrefix(lower, "tls") || strings.HasPrefix(lower, "ssl")
	onlyEnables := len(key) == len("tls") && value == "true"
	return concernsTLS && !onlyEnables
}

// tlsDialer connects with the current TLS files. The MongoDB driver would keep one configuration.
type tlsDialer func() *tls.Config

func (config tlsDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&tls.Dialer{Config: config()}).DialContext(ctx, network, addr)
}
