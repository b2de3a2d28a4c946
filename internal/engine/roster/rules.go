package roster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file applies the rules in the package comment to one store, called a leaf. They keep two servers from voting under
// one name. Each server has a number on its page, and the other stores remember the highest for each name. For example, c
// has the number 5, but the others know 9 for it. If c has lost its data, that is expected, and it takes a number above 9
// during its quarantine. If it has kept its data, the 9 belongs to a second server. Then c is superseded and disputed: it
// also takes a higher number, and its quarantine restarts until enough stores know that.

// judge applies the rules to a leaf that has been read, and returns why its grants do not count. It may
// pass that verdict to decide earlier, and the result is then ignored.
func (r *Round) judge(i int, decide func(error)) error {
	p, highest, outsider := r.view(i)
	numbered := p.Name == r.names[i] // it has taken its number under this name
	if !numbered && !outsider && slices.Contains(r.names, p.Name) {
		return nil // the client lists a server of the set twice or under another's name, and counts it only once
	}
	// Usually the others know the server's own number, or none yet.
	agreed := highest.isZero() || (numbered && p.Own == highest)
	if agreed && !outsider && !p.Superseded && !p.Disputed {
		decide(nil) // locks do not wait for a store's first number
		if numbered {
			r.allowAnnouncing(i, p.Own)
			return nil
		}
	}
	// The server needs a number, or the others disagree with it. Its record shows whether it has lost data.
	record, err := r.readRecord(i)
	if err != nil {
		return err
	}
	quarantined := record.Step.Quarantine != ""
	if outsider && !quarantined {
		return r.dispute(i, true) // nothing is written, because that would disrupt the other deployment
	}
	if p.Own.isZero() && highest.isZero() && r.isListedTwice(i, record) {
		return nil // this client cannot know which name is right
	}
	if outsider || !numbered || p.Own.before(highest) {
		// If another client has numbered the server since it was read, that client's page applies.
		next := r.renumbered(i, p, highest, record.Step)
		p, err = r.edit(i, p.Own, func(now *page) { *now = next })
		if err != nil && next.Superseded {
			return err
		} else if err != nil || p.Name != next.Name { // a later round tries again
			return nil
		}
	}

	switch {
	case p.Superseded:
		decide(r.verdict(i, p, record)) // whether or not the quarantine can be restarted
	case p.Disputed && !quarantined:
		_, _ = r.edit(i, p.Own, func(now *page) { now.Disputed = now.Superseded }) // a later round tries again
	}
	// Clients of the previous server need a whole quarantine to notice the new number, so one that began
	// long before the others learn it starts again.
	unannounced := quarantined && !highest.isZero() && highest.before(p.Own)
	if p.Superseded || (unannounced && record.Left < r.client.Request.MaxTTL-r.roundLifetime()) {
		if err := r.restartQuarantine(i, p.Own, record.Step); err != nil {
			return err
		}
	}
	r.allowAnnouncing(i, p.Own)
	return r.verdict(i, p, record)
}

// isListedTwice reports whether the server of a leaf, whose record is given, also responds as another leaf.
func (r *Round) isListedTwice(i int, record core.Response) bool {
	for j := range r.leaves {
		r.state.Lock()
		responded := r.leaves[j].page != nil
		r.state.Unlock()
		if j == i || !responded || record.Server == "" {
			continue
		}
		if other, err := r.readRecord(j); err == nil && other.Server == record.Server {
			return true
		}
	}
	return false
}

// renumbered returns the page p of a leaf with a number above highest. step is the store's record.
//
// A server that returns to an earlier state, as after a restore, also has an outdated number. That is no dispute. It
// shows in a new quarantine, or in a base that is later than highest: the base is the token at which the store resumed
// after its last quarantine, and both are derived from the clock.
func (r *Round) renumbered(i int, p page, highest number, step core.StepReading) page {
	numbered, voting := p.Name == r.names[i], step.Quarantine == ""
	if !highest.isZero() && (!numbered || p.Own.before(highest)) { // the others know a later server under this name
		keptItsData := step.Quarantine == p.Quarantine && p.Own.Time < highest.Time // a tie can be its own earlier number
		if voting {
			keptItsData = step.Base <= highest.Time
		}
		// A new directory votes without a quarantine. Any other voting store without a number was
		// initialized by an operator, or recovered by a client that takes no part.
		needsQuarantine := voting && (numbered || r.client.Stores[i].Traits().Local)
		p.Superseded = p.Superseded || keptItsData || needsQuarantine
		p.Disputed = p.Disputed || keptItsData
	}
	p.Name, p.Quarantine = r.names[i], step.Quarantine
	p.Names = nil // they may be outdated, or come from another deployment
	p.Own = number{Time: max(step.Clock, highest.Time+1, p.Own.Time+1), Nonce: rand.Uint32()}
	return p
}

// verdict returns why the grants of a leaf do not count, or nil.
func (r *Round) verdict(i int, p page, record core.Response) error {
	switch {
	case p.Disputed && (p.Superseded || record.Step.Quarantine != ""):
		return r.dispute(i, false)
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
	r.leaves[i].announce = own
}

// publish tells the stores that have been read about each other's numbers. The next round repeats a failed write.
func (r *Round) publish() {
	r.publishing <- struct{}{}
	defer func() { <-r.publishing }()
	var all sync.WaitGroup
	for i := range r.leaves {
		if news, outdated := r.newsFor(i); outdated {
			all.Go(func() { _, _ = r.update(i, func(p *page) { p.learn(news, r.names) }) }) // ends with its calls
		}
	}
	all.Wait()
	for i := range r.leaves {
		if own, heard := r.supersededAndHeard(i); heard {
			_, _ = r.edit(i, own, func(now *page) { now.Superseded = false })
		}
	}
}
