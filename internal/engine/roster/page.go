package roster

import (
	"cmp"
	"math/rand/v2"

	"github.com/quorumlock/quorum/internal/core"
)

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
	Own   number            `json:"own,omitzero"`
	Names map[string]number `json:"names,omitempty"` // of the other stores

	// Quarantine is the one in which the other stores were to learn Own. As long as it lasts, the
	// server has lost no data since.
	Quarantine string `json:"quarantine,omitempty"`
	// Superseded means that rule 2 applies, and that too few stores know Own yet.
	Superseded bool `json:"superseded,omitempty"`
	// Disputed means that only a second server explains why this one was superseded. It remains
	// set until the server votes again.
	Disputed bool `json:"disputed,omitempty"`
}

// renumbered returns the page with a number above highest. step is the store's record.
//
// A server that returns to an earlier state, as after a restore, also has an outdated number. That is
// no dispute, and it shows in a new quarantine or in a base that is later than highest.
func (p page) renumbered(highest number, step core.StepReading) page {
	if p.Own.before(highest) {
		voting := step.Quarantine == ""
		keptItsData := step.Quarantine == p.Quarantine
		if voting {
			keptItsData = step.Base <= highest.Time
		}
		// A voting server without a number was initialized by an operator, or recovered by an earlier release.
		p.Superseded = p.Superseded || keptItsData || (voting && !p.Own.isZero())
		p.Disputed = p.Disputed || keptItsData
	}
	p.Own = number{Time: max(step.Clock, highest.Time+1), Nonce: rand.Uint32()}
	p.Quarantine = step.Quarantine
	return p
}

// learn records the numbers of other stores, unless it has higher ones.
func (p *page) learn(numbers map[string]number) {
	if p.Names == nil {
		p.Names = map[string]number{}
	}
	for name, n := range numbers {
		p.Names[name] = later(p.Names[name], n)
	}
}
