package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// A listing reads every key of a Redis database, so it can take minutes although all stores are
// healthy. Output that only informs uses a quick listing, and says if that is incomplete. A verdict
// requires a complete one.

const (
	maxCountedLocks = 1000            // the maximum number of keys in a quick listing
	countTimeout    = 3 * time.Second // the timeout of a quick listing
	scanTimeout     = 5 * time.Minute // the timeout of a check that needs a complete listing
	// scanNoticeDelay is how long a listing runs before it reports its progress.
	scanNoticeDelay = 2 * time.Second
)

// scanTimeoutAdvice is the remedy for a listing that exceeds scanTimeout.
const scanTimeoutAdvice = "keep the locks apart from unrelated keys (on Redis, in a separate database), or increase --call-limit, which extends this timeout"

// listQuickly lists the locks that can be found within countTimeout.
func (s *session) listQuickly(ctx context.Context) (*view.Scan, error) {
	ctx, cancel := context.WithTimeout(ctx, scaled(countTimeout, s.callLimit))
	defer cancel()
	return view.List(ctx, s.Locker, maxCountedLocks)
}

// listWithProgress is [view.List] that reports its progress if stderr is a terminal.
func listWithProgress(ctx context.Context, locker *quorum.Locker, maxKeys int, stderr io.Writer) (*view.Scan, error) {
	if !isTerminal(stderr) {
		return view.List(ctx, locker, maxKeys)
	}
	pages := &pageCounts{byStore: map[string]int{}}
	reporting, stop := context.WithCancel(ctx)
	var progress sync.WaitGroup
	defer progress.Wait()
	defer stop()
	progress.Go(func() { // ends with the listing
		for wait := scanNoticeDelay; pause(reporting, wait); wait = progressInterval {
			message(stderr, "still listing the locks%s", pages.describe())
		}
	})
	return view.List(context.WithValue(ctx, pageCountsKey{}, pages), locker, maxKeys)
}

// pageCounts is the progress of one listing.
type pageCounts struct {
	mu      sync.Mutex
	byStore map[string]int
}

type pageCountsKey struct{}

func (p *pageCounts) add(store string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byStore[store]++
}

// describe returns the end of a progress message.
func (p *pageCounts) describe() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.byStore) == 0 {
		return ""
	}
	var counts []string
	for _, store := range slices.Sorted(maps.Keys(p.byStore)) {
		counts = append(counts, fmt.Sprintf("%d from %s", p.byStore[store], store))
	}
	return "; pages of keys read: " + strings.Join(counts, ", ")
}

// pageCounter is a store that reports its pages to listWithProgress.
type pageCounter struct {
	quorum.Store
	lister quorum.Lister
}

// countPages wraps a store in a pageCounter, if it can list its keys.
func countPages(store quorum.Store) quorum.Store {
	if lister, ok := quorum.As[quorum.Lister](store); ok {
		return &pageCounter{store, lister}
	}
	return store
}

// Unwrap returns the underlying store.
func (s *pageCounter) Unwrap() quorum.Store { return s.Store }

// List implements [quorum.Lister].
func (s *pageCounter) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	page, err := s.lister.List(ctx, r, from)
	if pages, ok := ctx.Value(pageCountsKey{}).(*pageCounts); ok && err == nil {
		pages.add(s.Name())
	}
	return page, err
}
