package consulstore

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

var _ quorum.Lister = (*Store)(nil)

// List implements [quorum.Lister]. Consul has no pagination, so it returns all names in one page.
// It reads only keys, not their values.
func (s *Store) List(ctx context.Context, r quorum.Request, _ string) (page quorum.Page, err error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	dir := s.prefix + locksDir
	keys, err := s.listKeys(ctx, dir, "")
	if err != nil {
		return page, s.remote.Unsent(request.List, "", err)
	}
	for _, key := range keys {
		name, part, _ := strings.Cut(strings.TrimPrefix(key, dir), "/")
		if !strings.HasPrefix(part, votePart) {
			continue
		}
		if name, err := url.QueryUnescape(name); err == nil {
			page.Names = append(page.Names, name)
		}
	}
	page.Names = slices.Compact(page.Names) // the keys are sorted, and there is one for each reader
	return page, nil
}

var _ quorum.CounterScanner = (*Store)(nil)

// HighestCounter implements [quorum.CounterScanner]. Consul has no pagination, so it reads the
// keys of all locks in one consistent request.
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	prefix := s.prefix + locksDir
	pairs, err := s.listPairs(ctx, prefix)
	if err != nil {
		return 0, s.remote.Unsent(request.ScanCounters, "", err)
	}
	var highest int64
	for _, pair := range pairs {
		if _, part, _ := strings.Cut(strings.TrimPrefix(pair.Key, prefix), "/"); part != countPart {
			continue
		}
		var count countValue
		if err := decode(pair.Key, pair.Value, &count); err != nil {
			return 0, s.remote.Unsent(request.ScanCounters, "", err)
		}
		highest = max(highest, count.Number)
	}
	return highest, nil
}
