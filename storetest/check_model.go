package storetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/soak"
)

var modelChecks = []check{
	{"model/random exclusive requests", "the store deviates from the protocol for some sequence of requests", func(c *checker) {
		newDifferential(c, false, false).run(400)
	}},
	{"model/random shared and exclusive requests", "the store deviates from the protocol for some sequence of requests", func(c *checker) {
		c.needShares()
		newDifferential(c, true, false).run(400)
	}},
	{"model/random requests with expiry", "the store deviates from the protocol for some sequence of requests and expirations", func(c *checker) {
		if c.f.Advance == nil {
			c.skip("Factory.Advance is nil")
		}
		newDifferential(c, c.store.Limits().Shares, true).run(800)
	}},
}

var queueModelChecks = []check{
	{"model/random queued requests", "the store deviates from the protocol for some sequence of requests", func(c *checker) {
		c.needQueues()
		w := newDifferential(c, c.store.Limits().Shares, false)
		w.waits = true
		w.run(600)
	}},
}

// differential sends the same random requests to a store and to the model.
type differential struct {
	*checker
	rand   *rand.Rand
	seed   uint64
	clock  *reference
	model  quorum.Store
	owners []quorum.Owner
	keys   []string
	offset map[string]int64 // by key: the store's tokens minus the model's
	last   map[string]int64 // by key: the model's latest token
	latest map[string]int   // by key: the index of its owner
	tries  map[string]uint32
	log    []string
	shares bool
	ends   bool // votes expire, and time passes
	waits  bool // some requests wait in the queue
}

func newDifferential(c *checker, shares, ends bool) *differential {
	c.needLeaf()
	w := &differential{
		checker: c, seed: c.f.Seed, shares: shares, ends: ends, offset: map[string]int64{},
		last: map[string]int64{}, latest: map[string]int{}, tries: map[string]uint32{},
	}
	if w.seed == 0 {
		w.seed = soak.Seed(0)
	}
	for w.seed == 0 {
		w.seed = rand.Uint64()
	}
	w.rand = rand.New(rand.NewPCG(w.seed, 0))
	w.clock, w.model = newReference(time.Now())
	for range 4 {
		w.owners = append(w.owners, owner())
	}
	// Stores may start a key at any token. From then on both must agree.
	for _, k := range []string{c.key + " 0", c.key + " 1"} {
		o := owner()
		actual := c.acquire(o, key(k))
		expected, err := w.model.Acquire(c.context(), c.request(o, key(k)))
		_ = w.model.Release(c.context(), c.request(o, key(k)))
		if err != nil {
			c.fatalf("the model returned %v", err)
		}
		c.release(o, key(k))
		w.keys = append(w.keys, k)
		w.last[k] = expected.Token
		w.offset[k] = actual.Token - expected.Token
	}
	return w
}

// run sends n requests and compares the responses.
func (w *differential) run(n int) {
	for range soak.Brief(n) {
		w.one()
		if w.rand.IntN(10) == 0 {
			w.compareHolders()
		}
		if w.ends && w.rand.IntN(6) == 0 {
			d := time.Duration(1+w.rand.IntN(2)) * 10 * time.Second
			w.f.Advance(d)
			w.clock.advance(d)
			w.note("%v elapse", d)
		}
	}
}

// one sends one random request to the store and the model, and compares the responses.
func (w *differential) one() {
	k := w.keys[w.rand.IntN(len(w.keys))]
	who, try := w.who(k)
	r := w.request(at(w.owners[who], try), key(k))
	verb := quorum.VerbAcquire
	switch w.rand.IntN(8) {
	case 0, 1:
		verb = quorum.VerbExtend
	case 2:
		verb = quorum.VerbRelease
		// A store may keep tombstones for any time beyond MaxTTL.
		r.Entomb = !w.ends && w.rand.IntN(4) == 0
	default:
		w.kind(&r)
	}
	if w.shares && w.rand.IntN(2) == 0 && r.Kind != quorum.KindForce {
		r.Mode = quorum.ModeShared
	}
	if r.Kind == quorum.KindRepair || w.rand.IntN(3) == 0 {
		r.Floor = w.last[r.Key] + int64(w.rand.IntN(6)) - 2
	}
	if w.ends {
		// Votes expire between the instants at which the clock stops, so its resolution does not
		// matter. A later attempt never requests less time than an earlier one has left, because
		// stores may handle that in either of two ways.
		r.TTL = 25 * time.Second
		if verb == quorum.VerbExtend && w.rand.IntN(2) == 0 {
			r.TTL -= time.Duration(1+w.rand.IntN(2)) * 10 * time.Second
		}
	}
	if w.waits && verb == quorum.VerbAcquire && r.Kind == quorum.KindNew {
		w.queued([...]quorum.WaitKind{quorum.WaitNone, quorum.WaitTake, quorum.WaitQueue}[w.rand.IntN(3)], int64(1+w.rand.IntN(6)))(&r)
	}
	w.note("%s of%s by owner %d/%d, %s, %s, floor %d, TTL %v, entomb %v, wait %s, ticket %d",
		Verb(verb), strings.TrimPrefix(r.Key, w.key), who, r.Owner.Attempt, r.Kind, r.Mode, r.Floor, r.TTL, r.Entomb, r.Wait, r.Ticket)
	expected := w.ask(w.model, verb, r)
	if r.Floor != 0 {
		r.Floor += w.offset[r.Key]
	}
	actual := w.ask(w.store, verb, r)
	w.compare(r, actual, expected)
	if byHolder := verb == quorum.VerbExtend || r.Kind == quorum.KindRepair || r.Kind == quorum.KindConvert; byHolder {
		w.compareEvidence(r, actual.err, expected.err)
	}
	if expected.err == nil && verb != quorum.VerbRelease {
		w.latest[k], w.tries[k] = who, try
	}
}

// who picks a random owner and attempt. Half of the time it picks the holder's attempt or an
// adjacent one, because with a uniform distribution nearly all requests would be rejected.
func (w *differential) who(k string) (who int, try uint32) {
	who, ok := w.latest[k]
	if !ok || w.rand.IntN(2) == 0 {
		return w.rand.IntN(len(w.owners)), uint32(1 + w.rand.IntN(4))
	}
	switch w.rand.IntN(6) {
	case 0:
		return who, w.tries[k] + 1
	case 1:
		return who, max(w.tries[k], 2) - 1
	}
	return who, w.tries[k]
}

// kind picks a random kind of Acquire.
func (w *differential) kind(r *quorum.Request) {
	switch w.rand.IntN(12) {
	case 0, 1:
		r.Kind = quorum.KindRepair
	case 2, 3:
		if w.shares {
			r.Kind = quorum.KindConvert
		}
	case 4:
		if w.rand.IntN(3) == 0 {
			r.Kind = quorum.KindForce
		}
	}
}

func (w *differential) ask(s quorum.Store, v quorum.Verb, r quorum.Request) (a response) {
	a.grant, a.err = w.checker.ask(s, v, r)
	return a
}

func (w *differential) compare(r quorum.Request, actual, expected response) {
	offset := w.offset[r.Key]
	got, want := quorum.OutcomeOf(actual.err), quorum.OutcomeOf(expected.err)
	if actual.grant.Token == 0 {
		w.note("  %s", got)
	} else {
		w.note("  %s: token %d, %s, %d readers", got, actual.grant.Token-offset, actual.grant.Mode, actual.grant.Readers)
	}
	if got != want {
		w.differ("the store returned %s (%v), but the model returned %s (%v)", got, actual.err, want, expected.err)
	}
	if r.Wait == quorum.WaitTake || r.Wait == quorum.WaitQueue {
		w.comparePlaces(actual.err, expected.err)
	}
	if want != quorum.OutcomeGranted || expected.grant.Token == 0 {
		return
	}
	w.last[r.Key] = max(w.last[r.Key], expected.grant.Token)
	if actual.grant.Token-offset != expected.grant.Token {
		w.differ("the store issued token %d, but the model issued %d (adjusted for the initial counter)", actual.grant.Token-offset, expected.grant.Token)
	}
	if actual.grant.TTL < r.TTL {
		w.differ("the store granted a TTL of %v, want at least %v", actual.grant.TTL, r.TTL)
	}
	if w.shares && (actual.grant.Mode != expected.grant.Mode || actual.grant.Readers != expected.grant.Readers) {
		w.differ("the store granted %s with %d readers, but the model granted %s with %d",
			actual.grant.Mode, actual.grant.Readers, expected.grant.Mode, expected.grant.Readers)
	}
}

// compareEvidence compares the fields of a rejection from which a holder learns of a later holder.
func (w *differential) compareEvidence(r quorum.Request, actual, expected error) {
	var got, want *quorum.RefusedError
	if !errors.As(expected, &want) {
		return
	}
	if !errors.As(actual, &got) {
		w.differ("the store returned %v, want a RefusedError", actual)
	}
	if counter := got.Counter - w.offset[r.Key]; counter != want.Counter {
		w.differ("the store reported Counter %d, but the model reported %d (adjusted for the initial counter)", counter, want.Counter)
	}
	keptLonger := w.ends && got.Forced // a store may remember a Force for any time beyond MaxTTL
	if got.Forced != want.Forced && !keptLonger {
		w.differ("the store reported Forced = %v, but the model reported %v", got.Forced, want.Forced)
	}
}

// comparePlaces compares the waiter's place in both queues.
func (w *differential) comparePlaces(actual, expected error) {
	var got, want *quorum.RefusedError
	if !errors.As(actual, &got) || !errors.As(expected, &want) {
		return
	}
	if got.Ticket != want.Ticket || got.Rank != want.Rank {
		w.differ("the store reported ticket %d and rank %d, but the model reported %d and %d", got.Ticket, got.Rank, want.Ticket, want.Rank)
	}
}

// compareHolders compares what both report about a key.
func (w *differential) compareHolders() {
	i, ok := quorum.As[quorum.Inspector](w.store)
	if !ok {
		return
	}
	k := w.keys[w.rand.IntN(len(w.keys))]
	texts := func(i quorum.Inspector, offset int64) []string {
		s, err := i.Inspect(w.context(), w.request(quorum.Owner{}, key(k)))
		if err != nil {
			w.differ("Inspect = %v", err)
		}
		var texts []string
		for _, h := range s.Holders {
			texts = append(texts, fmt.Sprintf("%s %s %d", h.Owner, h.Mode, h.Token-offset))
		}
		slices.Sort(texts)
		return texts
	}
	want := texts(w.model.(quorum.Inspector), 0)
	if got := texts(i, w.offset[k]); !slices.Equal(got, want) {
		w.differ("Inspect of %q shows %q, but the model has %q", strings.TrimPrefix(k, w.key), got, want)
	}
}

func (w *differential) note(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

// differ ends the check, and lists the requests that led to the difference.
func (w *differential) differ(format string, args ...any) {
	tail := w.log[max(0, len(w.log)-24):]
	w.fatalf("%s\npreceding requests, oldest first:\n\t%s\nreplay with Factory.Seed = %d",
		fmt.Sprintf(format, args...), strings.Join(tail, "\n\t"), w.seed)
}
