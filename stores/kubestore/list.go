package kubestore

import (
	"context"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

var _ quorum.Lister = (*Store)(nil)

// List implements [quorum.Lister]. Each page covers 200 Leases.
func (s *Store) List(ctx context.Context, r quorum.Request, from string) (page quorum.Page, err error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	leases, err := s.list(ctx, "labelSelector", prefixLabel+"="+s.prefix, from)
	if err != nil {
		return page, s.remote.Unsent(request.List, "", err)
	}
	for i := range leases.Items {
		lease := &leases.Items[i]
		var votes []voteValue
		if err := (&object{lease: lease}).value(votesKey, &votes); err != nil {
			return page, s.remote.Unsent(request.List, "", err)
		}
		if name := lease.Annotations[nameKey]; len(votes) > 0 && leaseName(s.prefix, name) == lease.Name {
			page.Names = append(page.Names, name)
		}
	}
	page.Next = leases.Continue
	return page, nil
}

var _ quorum.CounterScanner = (*Store)(nil)

// HighestCounter implements [quorum.CounterScanner]. It lists the Leases of the store's prefix.
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	var highest int64
	for next := ""; ; {
		leases, err := s.list(ctx, "labelSelector", prefixLabel+"="+s.prefix, next)
		if err != nil {
			return 0, s.remote.Unsent(request.ScanCounters, "", err)
		}
		for i := range leases.Items {
			var count countValue
			if err := (&object{lease: &leases.Items[i]}).value(countKey, &count); err != nil {
				return 0, s.remote.Unsent(request.ScanCounters, "", err)
			}
			highest = max(highest, count.Number)
		}
		next = leases.Continue
		if next == "" {
			return highest, nil
		}
	}
}
