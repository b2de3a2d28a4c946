package kubestore

import (
	"errors"
	"net/http"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

// client-go reads a kubeconfig once, so a holder would lose its lock when the token in that file is rotated. A store
// from a DSN therefore reads the file again after a failure. For example, a renewal gets status 401, the store loads
// the new token, and the next renewal succeeds. A file that now names another cluster is ignored.

// reloadInterval is the minimum time between two reads of the client configuration.
const reloadInterval = time.Second

// reloadConfig is like loadConfig, but does not block on a named pipe that has already been read.
func reloadConfig(file, name string) (*rest.Config, error) {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("the kubeconfig is not a regular file")
	}
	config, _, err := loadConfig(file, name)
	return config, err
}

// reloadingTransport reads the client configuration again after a request that new credentials might
// have saved. client-go follows token and certificate files, but not the kubeconfig itself.
type reloadingTransport struct {
	load    func() (*rest.Config, error)
	current atomic.Pointer[http.Client]

	mu       sync.Mutex // held during reload
	route    route
	loaded   loadedCredentials
	loadedAt time.Time
}

// route holds the parts of a configuration that select a cluster. Clusters behind different proxies
// can have the same URL, and a proxy can select one by the TLS server name.
type route struct{ host, serverName, proxy string }

func routeOf(config *rest.Config) route {
	r := route{host: config.Host, serverName: config.ServerName}
	if config.Proxy != nil { // a kubeconfig's proxy-url does not depend on the request
		if proxy, err := config.Proxy(&http.Request{}); err == nil {
			r.proxy = proxy.Redacted() // the proxy's password may change
		}
	}
	return r
}

// loadedCredentials are the parts of a configuration that can be rotated.
type loadedCredentials struct {
	tls                              rest.TLSClientConfig // with the contents of its files
	token, tokenFile, user, password string
}

func credentialsOf(config *rest.Config) (loadedCredentials, error) {
	c := rest.CopyConfig(config)
	err := rest.LoadTLSFiles(c)
	return loadedCredentials{c.TLSClientConfig, c.BearerToken, c.BearerTokenFile, c.Username, c.Password}, err
}

func newReloadingTransport(config *rest.Config, load func() (*rest.Config, error)) (*reloadingTransport, error) {
	t := &reloadingTransport{load: load, route: routeOf(config)}
	return t, t.use(config)
}

// use replaces the client if config has other credentials.
func (t *reloadingTransport) use(config *rest.Config) error {
	loaded, err := credentialsOf(config)
	old := t.current.Load()
	if err != nil || (old != nil && reflect.DeepEqual(loaded, t.loaded)) {
		return err
	}
	config = rest.CopyConfig(config)
	config.UserAgent = rest.DefaultKubernetesUserAgent()
	// client-go caches transports by the path of a CA file that it reloads only every few minutes.
	config.CAData, config.CAFile = loaded.tls.CAData, ""
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return err
	}
	t.loaded = loaded
	t.current.Store(client)
	if old != nil {
		utilnet.CloseIdleConnectionsFor(transportOf(old))
	}
	return nil
}

// transportOf allows for the default client, which client-go returns if nothing is configured.
func transportOf(c *http.Client) http.RoundTripper {
	if c.Transport == nil {
		return http.DefaultTransport
	}
	return c.Transport
}

// RoundTrip does not repeat a failed request. The Locker does, and then uses the new credentials.
func (t *reloadingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := transportOf(t.current.Load()).RoundTrip(r)
	failed := err != nil && r.Context().Err() == nil
	denied := err == nil && (response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden)
	if failed || denied {
		t.reload()
	}
	return response, err
}

// reload keeps the current credentials if the configuration is invalid, as it may be during a
// replacement, or has another route, which may lead to another cluster.
func (t *reloadingTransport) reload() {
	if !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	if time.Since(t.loadedAt) < reloadInterval {
		return
	}
	t.loadedAt = time.Now()
	if config, err := t.load(); err == nil && routeOf(config) == t.route {
		_ = t.use(config)
	}
}

// Close closes idle connections. Those in use are closed when their requests finish.
func (t *reloadingTransport) Close() error {
	t.current.Load().CloseIdleConnections()
	return nil
}
