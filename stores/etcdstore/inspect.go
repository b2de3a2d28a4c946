package etcdstore

import (
	"context"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// maxExact is the number of holders whose remaining TTLs Inspect reads although it may estimate them.
const maxExact = 2

// Inspect implements [quorum.Inspector]. It takes one round trip to read the lock and another, with
// a request for each holder, to read the remaining TTLs. With r.Estimate, it omits the second for
// more than two holders.
func (s *Store) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	if err := s.member.Invalid(request.Inspect, &r, &limits); err != nil {
		return quorum.State{}, err
	}
	state, err := s.inspect(ctx, &r)
	if err != nil {
		return quorum.State{}, s.member.Wrap(request.Inspect, r.Key, err)
	}
	return state, nil
}

func (s *Store) inspect(ctx context.Context, r *quorum.Request) (quorum.State, error) {
	ctx, cancel, err := s.begin(ctx, r.Limit)
	if err != nil {
		return quorum.State{}, err
	}
	defer cancel()
	snap, err := s.readSnapshot(ctx, r.Key)
	if err != nil {
		return quorum.State{}, explain(err)
	}
	if !snap.record.Admits(uint64(r.Set)) {
		served := snap.record.Sets()
		return quorum.State{}, modelstore.Refusal(&core.Response{Outcome: core.Mismatch, Sets: served, Reason: "it serves " + served.String()}, snap.server)
	}
	state := quorum.State{
		Counter:    snap.state.Counter,
		Quarantine: snap.record.Standing != model.Voting || s.history.checkpoint().lost,
		Server:     snap.server,
	}
	snap.state.Queue = snap.waiters.Entries(0, nil)
	modelstore.AddWaiting(&state, &snap.state)
	s.loadAdvice()
	left := make([]time.Duration, len(snap.state.Votes))
	estimated := r.Estimate && len(left) > maxExact
	group, all := errgroup.WithContext(ctx)
	for i, v := range snap.state.Votes {
		vote := snap.entries[voteLeafOf(v.Owner.ID, v.Mode)]
		if estimated {
			left[i] = time.Duration(vote.seconds) * time.Second
			continue
		}
		group.Go(func() (err error) {
			left[i], err = s.timeLeft(all, vote)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return quorum.State{}, explain(err)
	}
	for i, v := range snap.state.Votes {
		if left[i] <= 0 {
			continue // expired, and not yet deleted
		}
		state.Holders = append(state.Holders, modelstore.Holder(v, left[i]))
	}
	return state, nil
}

// timeLeft returns the remaining TTL of a vote. It is not positive if the lease has expired.
func (s *Store) timeLeft(ctx context.Context, vote entry) (time.Duration, error) {
	reply, err := s.timeToLive(ctx, vote.lease)
	if err != nil {
		return 0, err
	}
	return time.Duration(reply.TTL+1) * time.Second, nil
}

var _ quorum.Lister = (*Store)(nil)

const listedKeys = 1000 // per page

var unescape = strings.NewReplacer("%2F", "/", "%25", "%")

// List implements [quorum.Lister]. A page is a range of keys without their values. Each
// lock has a few keys.
func (s *Store) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	page, err := s.list(ctx, &r, from)
	if err != nil {
		return quorum.Page{}, s.member.Wrap(request.List, "", explain(err))
	}
	return page, nil
}

func (s *Store) list(ctx context.Context, r *quorum.Request, from string) (page quorum.Page, err error) {
	ctx, cancel, err := s.begin(ctx, r.Limit)
	if err != nil {
		return page, err
	}
	defer cancel()
	prefix := s.locksPrefix()
	reply, err := s.get(ctx, prefix+from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
		clientv3.WithKeysOnly(), clientv3.WithLimit(listedKeys))
	if err != nil {
		return page, err
	}
	last := ""
	for _, kv := range reply.Kvs {
		last = strings.TrimPrefix(string(kv.Key), prefix)
		name, leaf, _ := strings.Cut(last, "/")
		if leaf == voteLeaf || strings.HasPrefix(leaf, readLeaf) {
			page.Names = append(page.Names, unescape.Replace(name))
		}
	}
	if reply.More {
		page.Next = last + "\x00"
	}
	return page, nil
}

var _ quorum.CounterScanner = (*Store)(nil)

// counterPage is the number of keys that HighestCounter reads with one request.
const counterPage = 5000

// HighestCounter implements [quorum.CounterScanner].
func (s *Store) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	highest, err := s.highestCounter(ctx, &r)
	if err != nil {
		return 0, s.member.Wrap(request.ScanCounters, "", explain(err))
	}
	return highest, nil
}

func (s *Store) highestCounter(ctx context.Context, r *quorum.Request) (highest int64, err error) {
	ctx, cancel, err := s.begin(ctx, r.Limit)
	if err != nil {
		return 0, err
	}
	defer cancel()
	prefix := s.locksPrefix()
	for from := prefix; ; {
		page, err := s.get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithLimit(counterPage))
		if err != nil {
			return 0, err
		}
		for _, kv := range page.Kvs {
			if _, leaf, _ := strings.Cut(string(kv.Key[len(prefix):]), "/"); leaf != countLeaf {
				continue
			}
			c, err := parseCounter(kv.Value)
			if err != nil {
				return 0, fmt.Errorf("key %q: %w", kv.Key, err)
			}
			highest = max(highest, c.token)
		}
		if !page.More {
			return highest, nil
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
