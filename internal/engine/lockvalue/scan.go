package lockvalue

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
)

// This file lists the keys that must be copied to a store that has lost its values. Listing a million keys can take
// longer than a short-lived client runs, so the listing must be resumable. Stores return pages in different orders, so
// the position consists of one cursor per store. For example, one client copies the first page of A and of C and saves
// both cursors, and the next client continues with the second pages.

// scan is the progress of a copy from source stores to target stores, and is saved in the targets. It proceeds in
// rounds, each of which lists the next page of every source and copies those keys in sorted order.
type scan struct {
	Round int `json:"round"` // saved as zero until a value has been found
	// Cursors has the start of the current page of each source, by sourceID. All keys of the earlier
	// pages have been copied. A source without an entry is at its first page.
	Cursors map[string]cursor `json:"cursors,omitempty"`
	// The keys of the current round up to After have been copied. This holds only for the round with
	// the given digest, because a cursor may yield a page with other bounds the next time.
	Digest string `json:"digest,omitempty"`
	After  string `json:"after,omitempty"`
}

// cursor is a position in the listing of one source.
type cursor struct {
	From []byte `json:"from,omitempty"` // opaque, so not necessarily UTF-8
	Done bool   `json:"done,omitempty"`
}

func (s scan) started() bool { return s.Round > 0 || s.After != "" }

// ahead reports whether s is further along than other. Positions in one round are comparable only if
// their pages have the same bounds.
func (s scan) ahead(other scan) bool {
	if s.Round != other.Round {
		return s.Round > other.Round
	}
	return s.Digest == other.Digest && s.After > other.After
}

func (s scan) equal(other scan) bool {
	return s.Round == other.Round && s.Digest == other.Digest && s.After == other.After &&
		maps.EqualFunc(s.Cursors, other.Cursors, func(a, b cursor) bool { return a.Done == b.Done && slices.Equal(a.From, b.From) })
}

// sourceID identifies a listing that a cursor can continue. A store that has lost data or has been
// restored has other keys, and a restarted server may list its keys in another order.
func sourceID(name string, st state) string {
	return digest(name, st.Base, st.Quarantined, st.Server, st.complete)
}

func digest(values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", values))
	return fmt.Sprintf("%x", sum[:8])
}

// round is one page of each source.
type round struct {
	keys   []string // sorted
	digest string   // identifies the bounds of the pages
	next   scan     // the position once all keys have been copied
	last   bool     // no source has a further page
	whole  bool     // the pages contain all keys of the sources
}

// listRound lists the pages at a position. A source that lost data or restarted while it was being
// listed is marked as failed in v.
func (s *Set) listRound(ctx context.Context, v survey, sources []int, at scan) round {
	ids := make([]string, len(v))
	pages := make([][]string, len(v))
	ends := make([]cursor, len(v)) // where the next page of each source starts
	v.each(sources, func(i int) error {
		ids[i] = sourceID(s.Stores[i].Name(), v[i])
		ends[i] = at.Cursors[ids[i]]
		if ends[i].Done {
			return nil
		}
		from := string(ends[i].From)
		keys, next, err := s.Stores[i].Keys(ctx, from)
		pages[i], ends[i] = keys, cursor{From: []byte(next), Done: next == ""}
		if err != nil {
			return err
		}
		paged := from != "" || next != "" // the listing has more than one page
		return s.checkListing(ctx, i, v[i], paged)
	})
	r := round{next: scan{Round: at.Round + 1, Cursors: map[string]cursor{}}, last: true}
	if s.keepsOtherCursors(v, at) {
		maps.Copy(r.next.Cursors, at.Cursors)
	}
	var bounds []string
	for _, i := range sources {
		if v.responded(i) {
			start := at.Cursors[ids[i]]
			bounds = append(bounds, digest(ids[i], string(start.From), start.Done, string(ends[i].From)))
			r.next.Cursors[ids[i]] = ends[i]
			r.last = r.last && ends[i].Done
		}
	}
	slices.Sort(bounds) // clients may order the stores differently
	r.digest = digest(bounds)
	r.whole = r.last && len(at.Cursors) == 0
	r.keys = slices.DeleteFunc(slices.Concat(pages...), func(key string) bool { return key == RecordKey })
	slices.Sort(r.keys)
	r.keys = slices.Compact(r.keys)
	return r
}

// checkListing returns an error if a page may not belong to the listing that began in state st. A
// cursor is valid only for the process that issued it, even if a restart lost no data.
func (s *Set) checkListing(ctx context.Context, i int, st state, paged bool) error {
	if !paged && !st.complete {
		return nil
	}
	current, err := s.Stores[i].Epoch(ctx)
	if err != nil {
		return err
	}
	cursorInvalid := paged && current.Server != st.Server
	current.Server = st.Server // a restart alone loses no data
	mayHaveLostData := st.complete && current != st.Epoch
	if cursorInvalid || mayHaveLostData {
		return errRestarted
	}
	return nil
}

// keepsOtherCursors reports whether to keep the cursors that belong to no current source. One may
// belong to an unavailable store, but each restart adds an obsolete one, so their number is limited.
// Dropping a cursor only repeats work.
func (s *Set) keepsOtherCursors(v survey, at scan) bool {
	const maxCursorsPerStore = 2
	unavailable := v.filter(func(i int) bool { return s.Stores[i] != nil && !v.responded(i) })
	return len(unavailable) > 0 && len(at.Cursors) <= maxCursorsPerStore*len(v)
}

// listKeys returns the sorted keys of all responding stores.
func (s *Set) listKeys(ctx context.Context, v survey) (keys []string) {
	for r := (round{}); !r.last; {
		r = s.listRound(ctx, v, v.filter(v.responded), r.next)
		keys = append(keys, r.keys...)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// keysAfter returns the sorted keys that follow key.
func keysAfter(keys []string, key string) []string {
	n, found := slices.BinarySearch(keys, key)
	if found {
		n++
	}
	return keys[n:]
}
