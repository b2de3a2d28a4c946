package status

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// This file lets quorum doctor create and upgrade SQL schemas. Unlike quorum init, that is safe after a data loss,
// because a store with new tables is quarantined and belongs to no set.

const (
	setupProbeLimit = 4 * time.Second  // for the first response, which includes connecting
	setupLimit      = 30 * time.Second // for the Setup of a store that responds
)

// schemaStore is a store that can create and upgrade its tables.
type schemaStore interface {
	quorum.Store
	quorum.Membership
	Setup(ctx context.Context) error
}

// setUpStores creates or upgrades the schemas of the SQL stores, including those of a configured change.
// It does so concurrently, so that the delays of hung servers do not add up.
func setUpStores(ctx context.Context, s *session.Session, stderr io.Writer) {
	var setups sync.WaitGroup
	defer setups.Wait()
	started := map[string]bool{} // a store can be in both sets
	for _, set := range []*session.StoreSet{s.Set, s.NewSet} {
		if set == nil {
			continue
		}
		for _, m := range set.Store.Members() {
			// A DynamoDB table is billed, so only the parameter create=true creates one.
			if store, ok := quorum.As[schemaStore](m); ok && set.Address(m.Name()).Scheme != "dynamodb" && !started[m.Name()] {
				started[m.Name()] = true
				setups.Go(func() { setUp(ctx, s, store, set.MaxTTL, stderr) })
			}
		}
	}
}

// setUp skips a store that fails for another reason than a missing schema, because the examination reports that.
func setUp(ctx context.Context, s *session.Session, store schemaStore, maxTTL time.Duration, stderr io.Writer) {
	ctx, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	limit := max(s.CallLimit, setupProbeLimit)
	reading, stop := context.WithTimeout(ctx, limit)
	defer stop()
	_, err := store.Serves(reading, quorum.Request{MaxTTL: maxTTL, Limit: limit})
	missing := errors.Is(err, quorum.ErrNoSchema)
	if err != nil && !missing {
		if view.Expired(reading) { // the store may respond in time for the examination
			layout.Message(stderr, "store %s: did not check the lock tables, because there was no response within %s (--call-limit)", store.Name(), view.Time(limit))
		}
		return
	}
	if err := store.Setup(ctx); err != nil {
		layout.Message(stderr, "store %s: %s", store.Name(), view.RootCause(store.Name(), err))
	} else if missing {
		layout.Message(stderr, "store %s: created the lock tables", store.Name())
	}
}
