package consulstore

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// A lease that other stores granted still has a queue entry in this one, and its release waits
// for the removal of that entry.
func TestLeavingWaiterBacksOffInProportionToItsRank(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 50 * time.Millisecond
		p := &plan{before: &snapshot{}}
		for rank := range 4 {
			id := core.ID{byte(rank)}
			p.before.queue = append(p.before.queue, waitlist.Waiter{Owner: core.Owner{ID: id}, Turn: waitlist.None})
			c := new(Store).newCall(request.Release, &quorum.Request{Owner: quorum.Owner{ID: quorum.OwnerID(id)}})
			c.Race = modelstore.NewRaces().Begin("k")
			for range 10 {
				began := time.Now()
				if _, err := c.backOff(t.Context(), p, took); err != nil {
					t.Fatal(err)
				}
				if paused, limit := time.Since(began), 2*took*time.Duration(rank); paused > limit {
					t.Errorf("the waiter with rank %d paused for %v, want at most %v", rank, paused, limit)
				}
			}
		}
	})
}

// TestConflictFailsOnlyItsOwnTransaction sends the largest possible batch.
func TestConflictFailsOnlyItsOwnTransaction(t *testing.T) {
	t.Parallel()
	client, err := api.NewClient(&api.Config{Address: testserver.Consul(t).Addr})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New("a", client)
	if err != nil {
		t.Fatal(err)
	}
	txns := make([]*txn, maxOps)
	for i := range txns {
		dir := lockDir(strconv.Itoa(i))
		op := s.opAt(api.KVSet, dir+countPart, 0, []byte("{}"))
		if i%3 == 1 {
			op.KV.Verb = api.KVGet // fails, because the key is absent
		}
		txns[i] = &txn{kind: criticalTxn, dir: dir, ops: api.TxnOps{op}, recordIndex: 1, checkRecord: i%3 == 2}
	}
	if err := s.execute(t.Context(), txns...); err != nil {
		t.Fatal(err)
	}
	for i, sent := range txns {
		stored, err := s.poll(t.Context(), s.reads, sent.dir)
		if want := i%3 == 0; err != nil || (sent.rejection == nil) != want || (len(stored) == 1) != want || len(sent.results) != len(stored) {
			t.Errorf("transaction %d: rejection %v, %d results, %d keys stored (%v); want success: %v",
				i, sent.rejection, len(sent.results), len(stored), err, want)
		}
	}
}
