package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

var _ quorum.Lister = (*Store)(nil)

const (
	shards      = 256
	listedFiles = 100 // the number of files after which a page ends
)

// List implements [quorum.Lister]. A page covers several shards. Other processes can acquire locks
// between pages.
func (s *Store) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	next := 0
	if from != "" {
		var err error
		if next, err = strconv.Atoi(from); err != nil {
			return quorum.Page{}, fmt.Errorf("%w: invalid page cursor %q", quorum.ErrInvalidOption, from)
		}
	}
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	var page quorum.Page
	next, err := s.dir.visitPage(ctx, next, func(n *storedName) {
		if len(n.Name.Votes) > 0 {
			page.Names = append(page.Names, n.Key)
		}
	})
	if err != nil {
		return quorum.Page{}, s.dir.wrap(err)
	}
	if next < shards {
		page.Next = strconv.Itoa(next)
	}
	return page, nil
}

// visitPage visits the keys of a few shards, starting with next, and returns the first shard
// that it did not visit.
func (d *directory) visitPage(ctx context.Context, next int, visit func(*storedName)) (int, error) {
	release, err := d.lockForCall(ctx, shared)
	if err != nil {
		return 0, err
	}
	defer release()
	_, record, err := d.loadRecord()
	if err != nil {
		return 0, err
	}
	for files := 0; files < listedFiles && next < shards; next++ {
		shard := fmt.Sprintf("%02x", next)
		entries, err := fs.ReadDir(d.root.FS(), shard)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		for _, e := range entries {
			if epoch, ours := epochOf(e.Name()); !ours || epoch != record.Life {
				continue // locks of earlier epochs have expired
			}
			n, err := d.readName(shard + "/" + e.Name())
			if err != nil {
				return 0, fmt.Errorf("cannot read file %s/%s: %w", shard, e.Name(), err)
			}
			n.close()
			visit(n)
		}
		files += len(entries)
	}
	return next, nil
}

var _ quorum.CounterScanner = (*Store)(nil)

// HighestCounter implements [quorum.CounterScanner]. Other processes can acquire locks during
// the scan. It skips the counters of earlier boots, which are below the record's base.
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (highest int64, err error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	for next := 0; next < shards; {
		next, err = s.dir.visitPage(ctx, next, func(n *storedName) { highest = max(highest, n.Name.Counter) })
		if err != nil {
			return 0, s.dir.wrap(err)
		}
	}
	return highest, nil
}
