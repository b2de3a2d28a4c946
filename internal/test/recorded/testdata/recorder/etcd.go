package main

import (
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/stores/etcdstore"
)

// Each item is a key and its value.
func record(dsn string) {
	c := must(clientv3.NewFromURL(strings.TrimPrefix(dsn, "etcd://")))
	recordStore(open(etcdstore.Opener(), dsn), func() (items [][]string) {
		for _, kv := range must(c.Get(ctx, "", clientv3.WithPrefix())).Kvs {
			items = append(items, []string{string(kv.Key), string(kv.Value)})
		}
		return items
	})
}
