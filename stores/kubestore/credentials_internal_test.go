package kubestore

import (
	"net/http"
	"net/url"
	"testing"

	"k8s.io/client-go/rest"
)

// Clusters behind different proxies often have the same URL.
func TestReloadIgnoresAnotherRouteToTheSameURL(t *testing.T) {
	config := func(token, proxy, serverName string) *rest.Config {
		c := &rest.Config{Host: "https://cluster.invalid", BearerToken: token, TLSClientConfig: rest.TLSClientConfig{ServerName: serverName}}
		if u, _ := url.Parse(proxy); proxy != "" {
			c.Proxy = http.ProxyURL(u)
		}
		return c
	}
	const east = "socks5://app:first@east.invalid"
	for name, test := range map[string]struct{ proxy, serverName, want string }{
		"same route":          {east, "", "new"},
		"new proxy password":  {"socks5://app:second@east.invalid", "", "new"},
		"another proxy":       {"socks5://app:first@west.invalid", "", "old"},
		"no proxy":            {"", "", "old"},
		"another server name": {east, "west.invalid", "old"},
	} {
		transport, err := newReloadingTransport(config("old", east, ""), func() (*rest.Config, error) {
			return config("new", test.proxy, test.serverName), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if transport.reload(); transport.loaded.token != test.want {
			t.Errorf("%s: the store uses the %s token, want the %s one", name, transport.loaded.token, test.want)
		}
	}
}
