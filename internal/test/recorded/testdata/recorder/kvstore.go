package main

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum/stores/kvstore"
)

// Each item is a key and its value.
func record(string) {
	d := &driver{items: map[string]kvstore.Item{}}
	recordStore(must(kvstore.New("a", d, kvstore.Config{})), func() (items [][]string) {
		d.Lock()
		defer d.Unlock()
		for _, key := range slices.Sorted(maps.Keys(d.items)) {
			items = append(items, []string{key, string(d.items[key].Value)})
		}
		return items
	})
}

// driver keeps the items in memory. It hides them from the cleanup, which has nothing to delete.
type driver struct {
	sync.Mutex
	items map[string]kvstore.Item
}

func (d *driver) Get(_ context.Context, keys ...string) (items []kvstore.Item, _ kvstore.Status, _ error) {
	d.Lock()
	defer d.Unlock()
	for _, key := range keys {
		items = append(items, d.items[key])
	}
	return items, kvstore.Status{Time: time.Now(), Epoch: "0"}, nil
}

func (d *driver) Put(_ context.Context, key string, value []byte, expect string) (string, error) {
	d.Lock()
	defer d.Unlock()
	if d.items[key].Version != expect {
		return "", nil
	}
	d.items[key] = kvstore.Item{Value: value, Version: rand.Text()}
	return d.items[key].Version, nil
}

func (*driver) Delete(context.Context, string, string) error { return nil }

func (*driver) List(context.Context, string, string) (map[string]kvstore.Item, string, error) {
	return nil, "", nil
}
