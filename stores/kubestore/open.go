package kubestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	coordination "k8s.io/api/coordination/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/opener"
)

// Opener returns the [quorum.Opener] for DSNs such as
//
//	kube://locks?kubeconfig=/etc/quorum/east.kubeconfig&name=east
//
// where locks is the namespace. The parameters are:
//
//   - kubeconfig: the path of a kubeconfig file. By default the store uses the
//     service account and the cluster in which the process runs.
//   - context: the context to use instead of the file's current one
//   - name: the store's name, which all clients must agree on; see [New]
//   - prefix: see [Prefix]
//
// After an authentication or connection failure, the store reads the credentials and the CA again,
// so they can be rotated while a lock is held. It keeps the context with which it started, and
// ignores an edited kubeconfig that names a different server, proxy or TLS server name.
//
// Environment variables such as KUBECONFIG are ignored. [Store.Close] closes the connections, unless
// client-go shares them within the process.
//
// The default name consists of the scheme, the namespace, the context if given, and the prefix
// unless it is "quorum". Members in different clusters need explicit names.
func Opener() quorum.Opener {
	return quorum.Opener{Schemes: []string{"kube"}, Open: open, Name: defaultName}
}

func defaultName(dsn *url.URL) string {
	place := url.URL{Scheme: dsn.Scheme, Opaque: dsn.Opaque, Host: dsn.Host}
	return opener.Name(place, dsn.Query(), map[string]string{"context": "", "prefix": defaultPrefix})
}

func open(_ context.Context, dsn *url.URL) (quorum.Store, error) {
	onlyNamespace := dsn.Hostname() != "" && dsn.Port() == "" && dsn.User == nil
	hasPath := dsn.Path != "" && dsn.Path != "/"
	if !onlyNamespace || dsn.Opaque != "" || hasPath {
		return nil, fmt.Errorf("%w: a Kubernetes DSN must have the form kube://namespace?kubeconfig=path&context=name", quorum.ErrInvalidOption)
	}
	if err := opener.CheckParameters(dsn, "name", "kubeconfig", "context", "prefix"); err != nil {
		return nil, err
	}
	query := dsn.Query()
	var options []Option
	if query.Has("prefix") {
		options = append(options, Prefix(query.Get("prefix")))
	}
	file := query.Get("kubeconfig")
	config, name, err := loadConfig(file, query.Get("context"))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	client, connections, err := newClient(config, func() (*rest.Config, error) { return reloadConfig(file, name) })
	if err != nil {
		return nil, fmt.Errorf("%w: %w", quorum.ErrInvalidOption, err)
	}
	s, err := New(query.Get("name"), client, dsn.Hostname(), options...)
	if err != nil {
		return nil, err
	}
	s.owned = connections
	return s, nil
}

// loadConfig loads the client configuration, and returns the name of the context that it used. A
// reload must use that context: another may lead to another cluster, even at the same URL.
func loadConfig(file, name string) (config *rest.Config, used string, err error) {
	if file == "" {
		if name != "" {
			return nil, "", errors.New("the context parameter requires the kubeconfig parameter")
		}
		config, err = rest.InClusterConfig()
		if errors.Is(err, rest.ErrNotInCluster) {
			err = errors.New("this process is not running in a cluster; set the kubeconfig parameter to the path of a kubeconfig file")
		}
		return config, "", err
	}
	rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: file}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: name})
	if config, err = loader.ClientConfig(); err != nil {
		return nil, "", err
	}
	raw, err := loader.RawConfig() // the loader reads the file only once
	return config, cmp.Or(name, raw.CurrentContext), err
}

// newClient returns a client for Leases only. The full clientset would link all Kubernetes API
// types into the program.
func newClient(config *rest.Config, load func() (*rest.Config, error)) (rest.Interface, *reloadingTransport, error) {
	scheme := runtime.NewScheme()
	if err := coordination.AddToScheme(scheme); err != nil {
		return nil, nil, err
	}
	meta.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"})
	group := coordination.SchemeGroupVersion
	config = rest.CopyConfig(config)
	config.APIPath, config.GroupVersion = "/apis", &group
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	config.QPS = -1 // no rate limit in the client: a lock could expire while its renewal waits
	transport, err := newReloadingTransport(config, load)
	if err != nil {
		return nil, nil, err
	}
	client, err := rest.RESTClientForConfigAndClient(config, &http.Client{Transport: transport})
	return client, transport, err
}
