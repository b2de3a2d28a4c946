package roster

import "slices"

// This file compares what the stores know about each other, to detect two servers that use one name. Each store keeps a
// page with its own number, and the highest number that it has heard of for every other name. For example, if c has the
// number 5 and the page of a lists 9 for c, then c is superseded: a later server has used its name. If a and c each list
// another number for the other, they conflict, and probably belong to different deployments. A leaf is one store, and an
// outsider is a leaf on the losing side of such conflicts.

// view returns what a verdict on a leaf is based on: its page, the highest number that any page has for its name, and
// whether it is an outsider. Conflicting pages count only against an outsider. view also notes that basis, so that
// a late page can be compared with it, unless an earlier verdict already accepts the leaf.
func (r *Round) view(i int) (own page, highest number, outsider bool) {
	r.state.Lock()
	defer r.state.Unlock()
	if r.isOutsider(i) { // a slow store may still support it
		r.state.Unlock()
		<-r.allTried // the readings have timeouts
		r.state.Lock()
	}
	l, outsider := &r.leaves[i], r.isOutsider(i)
	for j := range r.leaves {
		if p := r.leaves[j].page; p != nil && (outsider || !r.conflict(i, j)) {
			highest = later(highest, p.Names[r.names[i]])
		}
	}
	if !l.accepted.Load() {
		l.own, l.highest = l.page.Own, highest
		l.witnessed.Store(r.client.Set.IsQuorum(func(j int) bool { return r.leaves[j].page != nil || r.stores[j] == nil }))
	}
	hasAllPages := true
	for j := range r.leaves {
		hasAllPages = hasAllPages && (r.leaves[j].page != nil || !r.leaves[j].takesPart)
	}
	if outsider && hasAllPages { // without one, a member can tie with the outsider, and must still renew its leases
		r.known[i].Store(false)
	}
	l.judged = true
	return *l.page, highest, outsider
}

// conflict reports whether each of two leaves knows another server under the other's name, or both claim
// one name. They then belong to different deployments, or one has returned to a much earlier state.
// The caller holds the state's mutex.
func (r *Round) conflict(i, j int) bool {
	a, b := r.leaves[i].page, r.leaves[j].page
	if a == nil || b == nil || a.Own.isZero() || b.Own.isZero() || a.Own == b.Own {
		return false
	}
	differs := func(known, own number) bool { return !known.isZero() && known != own }
	return a.Name == b.Name || (differs(a.Names[r.names[j]], b.Own) && differs(b.Names[r.names[i]], a.Own))
}

// isOutsider reports whether a leaf conflicts with at least as many stores as know its number, itself
// included. The caller holds the state's mutex.
func (r *Round) isOutsider(i int) bool {
	support := 1
	for j := range r.leaves {
		switch other := r.leaves[j].page; {
		case r.conflict(i, j):
			support--
		case j != i && other != nil && other.Names[r.names[i]] == r.leaves[i].page.Own:
			support++
		}
	}
	return support <= 0
}

// newsFor returns the numbers that a leaf lacks, by name, and whether its page needs to be written. A leaf
// learns nothing before the rules have been applied to it.
func (r *Round) newsFor(i int) (news map[string]number, outdated bool) {
	r.state.Lock()
	defer r.state.Unlock()
	news, l := map[string]number{}, &r.leaves[i]
	if l.announce.isZero() {
		return nil, false
	}
	for name := range l.page.Names {
		outdated = outdated || !slices.Contains(r.names, name)
	}
	for j, name := range r.names {
		if n := r.leaves[j].announce; j != i && l.page.Names[name].before(n) && !r.conflict(i, j) {
			news[name] = n
		}
	}
	return news, outdated || len(news) > 0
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
