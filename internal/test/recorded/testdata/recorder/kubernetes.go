package main

import (
	"encoding/json"
	"net/url"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/quorumlock/quorum/stores/kubestore"
)

// Each item is a Lease in JSON.
func record(dsn string) {
	u := must(url.Parse(dsn))
	config := must(clientcmd.BuildConfigFromFlags("", u.Query().Get("kubeconfig")))
	c := must(rest.HTTPClientFor(config))
	recordStore(open(kubestore.Opener(), dsn), func() (items [][]string) {
		reply := must(c.Get(config.Host + "/apis/coordination.k8s.io/v1/namespaces/" + u.Host + "/leases"))
		defer reply.Body.Close()
		var list struct{ Items []json.RawMessage }
		check(json.NewDecoder(reply.Body).Decode(&list))
		for _, lease := range list.Items {
			items = append(items, []string{string(lease)})
		}
		return items
	})
}
