package roster

import (
	"cmp"
	"maps"
	"slices"
)

// This file defines what each store keeps so that clients can detect two servers that use one name. A server takes a
// higher number whenever it starts without its data, and the other stores remember it. For example, a replacement for c
// takes the number 9, so a client of the old server, which has 5, finds that it is outdated. The rules are in the
// package comment.

// number identifies the data of one server. The zero value precedes all others.
type number struct {
	Time  int64  `json:"time"`  // the store's clock as a token, or more
	Nonce uint32 `json:"nonce"` // distinguishes servers that are numbered simultaneously
}

func (n number) isZero() bool { return n == number{} }

func (n number) before(other number) bool {
	return cmp.Or(cmp.Compare(n.Time, other.Time), cmp.Compare(n.Nonce, other.Nonce)) < 0
}

func later(a, b number) number {
	if a.before(b) {
		return b
	}
	return a
}

// page is what one store keeps, as JSON.
type page struct {
	Name  string            `json:"name,omitempty"` // under which it took Own
	Own   number            `json:"own,omitzero"`
	Names map[string]number `json:"names,omitempty"` // of the other stores

	// Quarantine is the one in which the other stores were to learn Own. As long as it lasts, the
	// server has lost no data since.
	Quarantine string `json:"quarantine,omitempty"`
	// Superseded means that the others had a higher number for its name, and that too few have learned Own since.
	Superseded bool `json:"superseded,omitempty"`
	// Disputed means that only a second server explains why this one was superseded. It remains
	// set until the server votes again.
	Disputed bool `json:"disputed,omitempty"`
}

// learn records the numbers of other stores, unless it has higher ones. It forgets the stores that are not
// members, so that a later membership change can give their names to new servers.
func (p *page) learn(numbers map[string]number, members []string) {
	maps.DeleteFunc(p.Names, func(name string, _ number) bool { return !slices.Contains(members, name) })
	if p.Names == nil {
		p.Names = map[string]number{}
	}
	for name, n := range numbers {
		p.Names[name] = later(p.Names[name], n)
	}
}
