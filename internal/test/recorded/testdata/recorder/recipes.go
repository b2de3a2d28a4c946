package main

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/recipes/singleflight"
	"github.com/quorumlock/quorum/stores/filestore"
)

// Each item is a key that a recipe holds, and the label of its holder.
func record(dsn string) {
	s := open(filestore.Opener(), dsn)
	locks := must(quorum.New(s, quorum.Label("recorder"), quorum.CallLimit(2*time.Second)))
	var holding sync.WaitGroup
	holding.Add(4)
	hold := func() error { holding.Done(); select {} }
	go partition.Run(ctx, locks, "orders", []string{"east", "west"}, func(context.Context, string, *quorum.Lease) error { return hold() }) // exits with the program
	pages := &singleflight.Group[string]{
		Locks: locks, Name: "pages",
		Load: func(context.Context, string) (string, bool, error) { return "", false, nil },
		Fill: func(context.Context, string, *quorum.Lease) (string, error) { return "", hold() },
	}
	for _, key := range []string{"home", strings.Repeat("long", 200)} {
		go func() { // exits with the program, unless the release rejects long keys
			_, _ = pages.Get(ctx, key)
			holding.Done()
		}()
	}
	holding.Wait()
	time.Sleep(10 * time.Second) // the member announces its partitions with a delay

	var items [][]string
	for from, more := "", true; more; more = from != "" {
		page := must(s.(quorum.Lister).List(ctx, request("", 0), from))
		for _, key := range page.Names {
			for _, h := range must(locks.Inspect(ctx, key)).Stores[0].State.Holders {
				items = append(items, []string{key, h.Label})
			}
		}
		from = page.Next
	}
	slices.SortFunc(items, slices.Compare)
	save("", items)
}
