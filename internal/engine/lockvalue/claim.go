package lockvalue

import (
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Every client that finds an incomplete store starts to recover it. With 100 clients, the other stores would be scanned
// and every value copied 100 times. The first client therefore writes a claim into the recovering store, and the others
// wait. The claim expires, so another client takes over if the first one crashes.

// claim tells other clients that one client is performing a recovery task: the scans or the copy. It is
// advisory, because concurrent recoveries are safe.
type claim struct {
	By      string        `json:"by"`
	Until   time.Time     `json:"until"`
	Turn    int           `json:"turn,omitempty"`    // scans only: how many times the task has been claimed
	Awaited []string      `json:"awaited,omitempty"` // scans only: the claimants for which another client has waited
	Latency time.Duration `json:"latency,omitempty"` // copy only: the claimant's round trip to its slowest store
	Age     time.Duration `json:"age,omitempty"`     // copy only: how long the claimant has been copying or waiting
}

// claimSkew is how far a claimant's clock may be ahead. A claim with more than core.ClaimPeriod+claimSkew
// left is ignored, because it could block other clients indefinitely after a crash.
const claimSkew = time.Second

var (
	errClaimed   = errors.New("another client is recovering the store")
	errUnchanged = errors.New("the record needs no change")
)

func (c claim) valid() bool {
	left := time.Until(c.Until)
	return left > 0 && left <= core.ClaimPeriod+claimSkew
}

// setClaim records a claim on a task, and removes the claims that have expired.
func (r *record) setClaim(task string, c claim) {
	maps.DeleteFunc(r.Claims, func(_ string, old claim) bool { return !old.valid() })
	if r.Claims == nil {
		r.Claims = map[string]claim{}
	}
	r.Claims[task] = c
}

// clientID identifies this client in its claims.
func (s *Set) clientID() string {
	s.chooseID.Do(func() { s.id = strconv.FormatUint(rand.Uint64(), 36) })
	return s.id
}
