package sqlitestore

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// SQLite does not notify other processes of changes, so a watch polls the key's row. The interval is a tenth of the
// time since the last change, which delays a wakeup by at most a tenth of the wait and keeps long-held locks cheap: a
// second after a change, the row is read every 100 ms. PRAGMA data_version would need a dedicated connection, and
// many programs allow only one.
const (
	shortestPoll = 5 * time.Millisecond
	longestPoll  = 250 * time.Millisecond
)

// Watch implements [quorum.Watcher]. It polls the key's row every 5 ms at first, and backs off to
// 250 ms while the row is unchanged.
func (s *Store) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	var before observation
	changed := time.Now()
	for first := true; ; first = false {
		current, err := s.file.observe(ctx, r)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if first {
			before = current
			notify(quorum.Wake{Kind: quorum.WakeStarted})
		}
		for _, w := range current.wakesSince(before) {
			notify(w)
		}
		if current.version != before.version {
			changed = time.Now()
		}
		before = current
		if !delay.Sleep(ctx, min(max(time.Since(changed)/10, shortestPoll), longestPoll)) {
			return nil
		}
	}
}

// observation is the result of one poll.
type observation struct {
	version int64 // the number of writes to the row
	counter int64
	votes   []model.Vote // that have not expired
	queue   []model.Entry
}

func (f *file) observe(ctx context.Context, r quorum.Request) (observation, error) {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	s, err := f.read(ctx, r.Key)
	if err != nil {
		return observation{}, f.wrap(err)
	}
	counter := s.state.Counter
	votes := s.state.Live(&s.after.Record, r.MaxTTL, s.now)
	return observation{s.row.version.Int64, counter, votes, s.state.Queue}, nil
}

// wakesSince returns the wakes for changes since before. It also reports a change if new and
// renewed votes do not account for all writes, because a vote may have been granted and released
// in between.
func (o observation) wakesSince(before observation) []quorum.Wake {
	old := make(map[core.Owner]model.Time, len(before.votes)) // expiry times by owner
	for _, v := range before.votes {
		old[v.Owner] = v.Until
	}
	explained := int64(0)
	for _, v := range o.votes {
		until, there := old[v.Owner]
		if !there || until != v.Until {
			explained++
		}
		delete(old, v.Owner)
	}
	written := o.version - before.version
	missed := written < 0 || written > max(explained, 1)
	wakes := o.turns(before)
	if ended := len(old) > 0; missed || ended {
		wakes = append(wakes, quorum.Wake{Kind: quorum.WakeChanged})
	}
	return wakes
}

// turns returns the wakes for waiters whose turn has come, and for the one after them.
func (o observation) turns(before observation) (wakes []quorum.Wake) {
	for i, e := range o.queue {
		had := slices.ContainsFunc(before.queue, func(b model.Entry) bool { return b.Owner == e.Owner && b.Turn > 0 })
		switch {
		case e.Turn > 0 && !had:
			wakes = append(wakes, quorum.Wake{Kind: quorum.WakeTurn, Owner: digest(e), Counter: o.counter})
		case e.Turn == 0:
			if len(wakes) > 0 {
				wakes = append(wakes, quorum.Wake{Kind: quorum.WakeNext, Owner: digest(e), After: o.queue[i-1].Claim})
			}
			return wakes
		}
	}
	return wakes
}

func digest(e model.Entry) string {
	return quorum.Owner{ID: quorum.OwnerID(e.Owner.ID)}.Digest()
}
