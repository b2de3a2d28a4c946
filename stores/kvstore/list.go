package kvstore

import (
	"context"
	"slices"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// readPage lists and decodes one page of the items whose keys start with prefix.
func readPage[T any, P interface {
	*T
	stored
}](ctx context.Context, s *Store, prefix, cursor string) (page []T, next string, err error) {
	var items map[string]Item
	err = s.scheduler.do(ctx, supporting, func(ctx context.Context) (err error) {
		items, next, err = s.driver.List(ctx, prefix, cursor)
		return err
	})
	if err != nil {
		return nil, "", err
	}
	for key, item := range items {
		var decoded T
		if err := decode(key, item, P(&decoded)); err != nil {
			return nil, "", err
		}
		page = append(page, decoded)
	}
	return page, next, nil
}

// List implements [quorum.Lister].
func (s *Store) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	locks, next, err := readPage[lock](ctx, s, lockPrefix, from)
	var v *view
	if err == nil {
		v, err = s.readView(ctx)
	}
	if err != nil {
		return quorum.Page{}, s.wrap(request.List, "", err)
	}
	page := quorum.Page{Next: next}
	for _, l := range locks {
		if slices.ContainsFunc(l.state.Votes, func(vote model.Vote) bool { return vote.Until > v.now() }) {
			page.Names = append(page.Names, l.key)
		}
	}
	return page, nil
}

// HighestCounter implements [quorum.CounterScanner].
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	var highest int64
	for cursor := ""; ; {
		locks, next, err := readPage[lock](ctx, s, lockPrefix, cursor)
		if err != nil {
			return 0, s.wrap(request.ScanCounters, "", err)
		}
		for _, l := range locks {
			highest = max(highest, l.state.Counter)
		}
		cursor = next
		if cursor == "" {
			return highest, nil
		}
	}
}
