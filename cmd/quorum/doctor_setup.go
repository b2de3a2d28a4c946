package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file lets quorum doctor create and upgrade SQL schemas. Unlike quorum init, that is safe after a data loss,
// because a store with new tables is quarantined and belongs to no set.

// setupLimit bounds the Setup of a store that responds.
const setupLimit = 30 * time.Second

// schemaStore is a store that can create and upgrade its tables.
type schemaStore interface {
	quorum.Membership
	Setup(ctx context.Context) error
}

// setUpStores creates or upgrades the schemas of the SQL stores, including those of a configured change.
func (s *session) setUpStores(ctx context.Context, stderr io.Writer) {
	for _, set := range []*storeSet{s.set, s.next} {
		if set == nil {
			continue
		}
		members := set.store.Members()
		reports := make([]string, len(members))
		var all sync.WaitGroup
		for i, m := range members {
			// A DynamoDB table is billed, so only the parameter create=true creates one.
			if store, ok := quorum.As[schemaStore](m); ok && set.address(m.Name()).Scheme != "dynamodb" {
				all.Go(func() { reports[i] = s.setUp(ctx, m.Name(), store, set.maxTTL) }) // ends within setupLimit
			}
		}
		all.Wait()
		for i, text := range reports {
			if text != "" {
				message(stderr, "store %s: %s", members[i].Name(), text)
			}
		}
	}
}

// setUp returns what the user should know about the Setup of one store, or "". It skips a store that has another
// failure, which the examination reports.
func (s *session) setUp(ctx context.Context, name string, store schemaStore, maxTTL time.Duration) string {
	ctx, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	limit := cmp.Or(s.callLimit, core.MaxDefaultCallLimit)
	reading, stop := context.WithTimeout(ctx, limit)
	defer stop()
	_, err := store.Serves(reading, quorum.Request{MaxTTL: maxTTL, Limit: limit})
	missing := errors.Is(err, quorum.ErrNoSchema)
	if err != nil && !missing {
		return ""
	}
	if err := store.Setup(ctx); err != nil {
		return "cannot set up the lock tables: " + view.RootCause(name, err)
	}
	if missing {
		return "created the lock tables"
	}
	return ""
}
