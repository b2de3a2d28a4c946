package main

import (
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/stores/consulstore"
)

// Each item is a key, its value and its session.
func record(dsn string) {
	c := must(api.NewClient(&api.Config{Address: strings.TrimPrefix(dsn, "consul://")}))
	recordStore(open(consulstore.Opener(), dsn), func() (items [][]string) {
		pairs, _, err := c.KV().List("", nil)
		check(err)
		for _, kv := range pairs {
			items = append(items, []string{kv.Key, string(kv.Value), kv.Session})
		}
		return items
	})
}
