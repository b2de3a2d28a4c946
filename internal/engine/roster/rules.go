package roster

import (
	"context"
	"sync"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// judge applies rules 1 and 2 to a leaf that has been read, and returns why its grants do not count. It may
// pass that verdict to decide earlier, and the result is then ignored.
func (r *Round) judge(i int, decide func(error)) (err error) {
	p, highest := r.view(i)
	if p.Own.before(highest) { // another client may have numbered it between the readings
		if p, err = r.update(i, nil); err != nil {
			return err
		}
	}
	agreed := highest.isZero() || p.Own == highest
	if agreed && !p.Superseded && !p.Disputed {
		decide(nil) // locks do not wait for a store's first number
		if !p.Own.isZero() {
			r.allowAnnouncing(i, p.Own)
			return nil
		}
	}
	record, err := r.readRecord(i)
	if err != nil {
		return err
	}
	if outdated := p.Own; outdated.isZero() || outdated.before(highest) {
		next := p.renumbered(highest, record.Step)
		p, err = r.edit(i, outdated, func(now *page) {
			next.Names = now.Names
			*now = next
		})
		if err != nil { // a later round tries again
			return r.verdict(i, next, record)
		}
	}

	quarantined := record.Step.Quarantine != ""
	unannounced := quarantined && !highest.isZero() && highest.before(p.Own)
	// The rest of a quarantine must cover the other clients' rounds and a lease with the default TTL.
	tooShort := !quarantined || record.Left < r.client.Request.MaxTTL*3/4
	switch {
	case p.Superseded:
		decide(r.verdict(i, p, record)) // whether or not the quarantine can be restarted
	case p.Disputed && !quarantined:
		_, _ = r.edit(i, p.Own, func(now *page) { now.Disputed = now.Superseded }) // a later round tries again
	}
	if tooShort && (p.Superseded || unannounced) {
		if err := r.restartQuarantine(i, p.Own, record.Step); err != nil {
			return err
		}
	}
	r.allowAnnouncing(i, p.Own)
	return r.verdict(i, p, record)
}

// view returns the page of a leaf and the highest number that any page has for its name. It notes that
// the verdict considers them.
func (r *Round) view(i int) (own page, highest number) {
	r.state.Lock()
	defer r.state.Unlock()
	for j := range r.leaves {
		if p := r.leaves[j].page; p != nil {
			highest = later(highest, p.Names[r.names[i]])
		}
	}
	l := &r.leaves[i]
	l.judged, l.known = true, later(highest, l.page.Own)
	return *l.page, highest
}

// verdict returns why the grants of a leaf do not count, or nil. It reports a dispute.
func (r *Round) verdict(i int, p page, record core.Response) error {
	switch {
	case p.Disputed && (p.Superseded || record.Step.Quarantine != ""):
		dispute := &DisputeError{Store: r.client.Stores[i].Name()}
		r.report(i, dispute)
		return dispute
	case p.Superseded:
		return ErrUnverified
	}
	return nil
}

// edit changes the page of a leaf, unless its number is no longer own.
func (r *Round) edit(i int, own number, change func(*page)) (page, error) {
	return r.update(i, func(now *page) {
		if now.Own == own {
			change(now)
		}
	})
}

func (r *Round) readRecord(i int) (core.Response, error) {
	store, request := r.client.Stores[i], r.client.Request
	return fanout.One(r.ctx, request.Limit, store, func(ctx context.Context) (core.Response, error) { return store.ReadStep(ctx, request) })
}

// restartQuarantine gives a leaf a full quarantine in place of its current state.
func (r *Round) restartQuarantine(i int, own number, current core.StepReading) error {
	store, request := r.client.Stores[i], r.client.Request
	_, err := fanout.One(r.ctx, request.Limit, store, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, store.Raise(ctx, request, core.StartQuarantine(current.Quarantine))
	})
	if err != nil {
		return err
	}
	if record, err := r.readRecord(i); err == nil { // without this, a dispute is merely reported later
		_, _ = r.edit(i, own, func(now *page) { now.Quarantine = record.Step.Quarantine })
	}
	return nil
}

func (r *Round) allowAnnouncing(i int, own number) {
	r.state.Lock()
	defer r.state.Unlock()
	l := &r.leaves[i]
	l.announce, l.known = own, later(l.known, own)
}

// publish tells the stores that have been read about each other's numbers. The next round repeats a failed write.
func (r *Round) publish() {
	r.publishing <- struct{}{}
	defer func() { <-r.publishing }()
	var all sync.WaitGroup
	for i := range r.leaves {
		if news := r.newsFor(i); len(news) > 0 {
			all.Go(func() { _, _ = r.update(i, func(p *page) { p.learn(news) }) }) // ends with its calls
		}
	}
	all.Wait()
	for i := range r.leaves {
		if own, heard := r.supersededAndHeard(i); heard {
			_, _ = r.edit(i, own, func(now *page) { now.Superseded = false })
		}
	}
}

// newsFor returns the numbers that a leaf lacks, by name.
func (r *Round) newsFor(i int) map[string]number {
	r.state.Lock()
	defer r.state.Unlock()
	news, p := map[string]number{}, r.leaves[i].page
	for j, name := range r.names {
		if n := r.leaves[j].announce; p != nil && j != i && p.Names[name].before(n) {
			news[name] = n
		}
	}
	return news
}

// supersededAndHeard reports whether a leaf is superseded although a client of any quorum that includes it
// would learn its number. Stores that take no part are ignored.
func (r *Round) supersededAndHeard(i int) (own number, _ bool) {
	r.state.Lock()
	defer r.state.Unlock()
	own = r.leaves[i].announce
	if own.isZero() || !r.leaves[i].page.Superseded {
		return own, false
	}
	unaware, anyUnaware := make([]bool, len(r.leaves)), false
	for j := range r.leaves {
		p := r.leaves[j].page
		unaware[j] = j != i && r.leaves[j].takesPart && (p == nil || p.Names[r.names[i]].before(own))
		anyUnaware = anyUnaware || unaware[j]
	}
	return own, !anyUnaware || !r.client.Set.IsQuorum(func(j int) bool { return j == i || unaware[j] })
}
