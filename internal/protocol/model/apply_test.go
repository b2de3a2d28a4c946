package model_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Owners 1, 2 and 3 have the labels A, B and C.

func TestAcquire(t *testing.T) {
	cases(t, map[string]func(*node){
		"a new key gets the first token of the step": func(n *node) {
			a := n.granted(acquire(1, 1), 1)
			if a.TTL != ttl || a.Mode != core.Exclusive || a.Readers != 0 {
				n.Errorf("got %+v, want %v, exclusive, no readers", a, ttl)
			}
		},
		"a released key gets the next token": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 2)
		},
		"rejected while another owner holds the key": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(4 * time.Second)
			a := n.rejected(acquire(2, 1), core.Contended, true)
			if a.Label != "label A" || a.Left != 6*time.Second || a.Token != start+1 {
				n.Errorf("rejection has label %q, left %v, counter start%+d; want label A, 6s, start+1", a.Label, a.Left, a.Token-start)
			}
		},
		"a vote expires exactly at its TTL": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(ttl - time.Microsecond)
			n.rejected(acquire(2, 1), core.Contended, true)
			n.advance(time.Microsecond)
			if a := n.granted(acquire(2, 1), 2); a.Previous != core.PreviousExpired {
				n.Errorf("previous holder = %v, want expired", a.Previous)
			}
		},
		"a retried attempt keeps its vote and is never shortened": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(time.Second)
			if a := n.granted(acquire(1, 1, withTTL(time.Second)), 1); a.TTL != 9*time.Second {
				n.Errorf("remaining TTL = %v, want the original 9s", a.TTL)
			}
			if a := n.granted(acquire(1, 1, floor(7)), 1); a.TTL != ttl {
				n.Errorf("remaining TTL = %v, want %v", a.TTL, ttl)
			}
			n.votes(1)
		},
		"a retried attempt cannot change the mode": func(n *node) {
			n.granted(acquire(1, 1), 1)
			if a := n.granted(acquire(1, 1, shared), 1); a.Mode != core.Exclusive {
				n.Errorf("mode = %v, want exclusive", a.Mode)
			}
		},
		"a later attempt replaces an earlier one": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(1, 2), 2)
			if v := n.votes(1); v[0].Owner.Attempt != 2 {
				n.Errorf("attempt %d holds, want 2", v[0].Owner.Attempt)
			}
		},
		"an earlier attempt is rejected": func(n *node) {
			n.granted(acquire(1, 2), 1)
			n.rejected(acquire(1, 1), core.Contended, false)
			n.rejected(acquire(1, 1, force), core.Contended, false)
			n.rejected(acquire(1, 1, repair(9)), core.Contended, false)
			n.rejected(acquire(1, 1, convert, shared), core.Contended, false)
			n.granted(extend(1, 2), 1)
		},
		"floor": func(n *node) {
			n.granted(acquire(1, 1, floor(50)), 50)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, floor(7)), 51)
		},
		"readers share a token": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			if a := n.granted(acquire(2, 1, shared), 0); a.Readers != 2 || a.Mode != core.Shared {
				n.Errorf("readers %d, mode %v; want 2, shared", a.Readers, a.Mode)
			}
			if a := n.rejected(acquire(3, 1), core.Contended, true); a.Readers != 2 {
				n.Errorf("the writer's rejection reports %d readers, want 2", a.Readers)
			}
		},
		"the first reader after a writer gets a new token": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.rejected(acquire(2, 1, shared), core.Contended, true)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, shared), 2)
			n.granted(acquire(3, 1, shared), 2)
			n.released(release(2, 1))
			n.released(release(3, 1))
			n.granted(acquire(1, 2), 3)
		},
		"a reader's floor applies to later readers": func(n *node) {
			n.granted(acquire(1, 1, shared, floor(5)), 5)
			n.granted(acquire(2, 1, shared), 5)
		},
		"only other owners' shared votes block a writer": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(1, 2), 1)
			n.granted(acquire(1, 3, shared), 2)
			n.granted(acquire(2, 1, shared), 2)
			n.rejected(acquire(1, 4), core.Contended, false)
			n.votes(2)
		},
		"a rejection names the reader that expires last": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, shared, withTTL(30*time.Second)), 0)
			if a := n.rejected(acquire(3, 1), core.Contended, true); a.Label != "label B" || a.Left != 30*time.Second {
				n.Errorf("label %q, left %v; want label B, 30s", a.Label, a.Left)
			}
		},
		"sub-microsecond TTL rounds up": func(n *node) {
			if a := n.granted(acquire(1, 1, withTTL(1500)), 1); a.TTL != 2*time.Microsecond {
				n.Errorf("TTL = %v, want 2µs", a.TTL)
			}
		},
		"a grant reports that the previous holder released": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			if a := n.granted(acquire(2, 1), 2); a.Previous != core.PreviousReleased {
				n.Errorf("previous holder = %v, want released", a.Previous)
			}
		},
	})
}

func TestConvert(t *testing.T) {
	cases(t, map[string]func(*node){
		"the only reader can be promoted": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			if a := n.granted(acquire(1, 2, convert), 1); a.Mode != core.Exclusive {
				n.Errorf("mode = %v, want exclusive", a.Mode)
			}
			n.rejected(extend(1, 1), core.NotHeld, false)
			n.rejected(acquire(2, 1, shared), core.Contended, true)
		},
		"promotion fails while another reader remains": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, shared), 0)
			if a := n.rejected(acquire(1, 2, convert), core.Contended, false); a.Label != "label B" || a.Readers != 2 {
				n.Errorf("label %q, readers %d; want label B, 2", a.Label, a.Readers)
			}
			n.granted(extend(1, 1), 0)
		},
		"demotion keeps the token and the writer flag": func(n *node) {
			n.granted(acquire(1, 1), 1)
			if a := n.granted(acquire(1, 2, convert, shared), 1); a.Mode != core.Shared || a.Readers != 1 {
				n.Errorf("mode %v, readers %d; want shared, 1", a.Mode, a.Readers)
			}
			n.granted(acquire(2, 1, shared), 2)
		},
		"demotion raises the vote to the lease's token": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(1, 2, convert, shared, floor(6)), 6)
			n.granted(acquire(2, 1, shared), 7)
		},
		"undoing a promotion that this store never received": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(1, 3, convert, shared), 0)
			n.granted(acquire(2, 1, shared), 0)
		},
		"duplicate requests are idempotent": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(1, 2, convert), 1)
			n.granted(acquire(1, 2, convert), 1)
			n.granted(acquire(1, 3, convert, shared), 1)
			n.rejected(acquire(1, 2, convert), core.Contended, false)
		},
		"rejected without a vote": func(n *node) {
			n.rejected(acquire(1, 2, convert), core.NotHeld, true)
			n.granted(acquire(1, 1), 1)
			n.advance(ttl)
			n.rejected(acquire(1, 2, convert, shared), core.NotHeld, true)
		},
		"never shortens the vote": func(n *node) {
			n.granted(acquire(1, 1), 1)
			if a := n.granted(acquire(1, 2, convert, shared, withTTL(time.Second)), 1); a.TTL != ttl {
				n.Errorf("remaining TTL = %v, want %v", a.TTL, ttl)
			}
		},
	})
}

func TestForce(t *testing.T) {
	cases(t, map[string]func(*node){
		"evicts a writer": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(2, 1, force), 2)
			a := n.rejected(extend(1, 1), core.NotHeld, true)
			if !a.Forced || a.Label != "label B" {
				n.Errorf("forced %v by %q, want by label B", a.Forced, a.Label)
			}
			n.rejected(acquire(1, 1, repair(1)), core.Contended, true)
			n.released(release(2, 1))
			n.rejected(acquire(1, 1, repair(1)), core.Contended, true)
		},
		"evicts readers and is always exclusive": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, shared), 0)
			if a := n.granted(acquire(3, 1, force, shared), 1); a.Mode != core.Exclusive {
				n.Errorf("mode = %v, want exclusive", a.Mode)
			}
			for id := range byte(2) {
				if a := n.rejected(extend(id+1, 1), core.NotHeld, true); !a.Forced {
					n.Error("an evicted reader's rejection is not marked as forced")
				}
			}
		},
		"acquires a free key": func(n *node) {
			n.granted(acquire(1, 1, force), 1)
			n.granted(acquire(1, 1, force), 1)
		},
		"is reported to the evicted owner for MaxTTL": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(2, 1, force, withTTL(maxTTL)), 2)
			n.advance(maxTTL - time.Microsecond)
			if a := n.rejected(extend(1, 1), core.NotHeld, true); !a.Forced {
				n.Error("the takeover record expired before MaxTTL")
			}
			n.advance(time.Microsecond)
			if a := n.rejected(extend(1, 1), core.NotHeld, true); a.Forced {
				n.Error("the takeover record outlived MaxTTL")
			}
		},
	})
}

func TestExtend(t *testing.T) {
	cases(t, map[string]func(*node){
		"resets the TTL": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(4 * time.Second)
			if a := n.granted(extend(1, 1, floor(1)), 1); a.TTL != ttl {
				n.Errorf("remaining TTL = %v, want %v", a.TTL, ttl)
			}
		},
		"raises the token and the counter atomically": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(extend(1, 1, floor(40)), 40)
			n.granted(extend(1, 1, floor(3)), 40)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 41)
		},
		"never shortens": func(n *node) {
			n.granted(acquire(1, 1), 1)
			if a := n.granted(extend(1, 1, withTTL(time.Second)), 1); a.TTL != ttl {
				n.Errorf("remaining TTL = %v, want %v", a.TTL, ttl)
			}
		},
		"an expired vote is not extended even if the key is free": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(ttl)
			n.rejected(extend(1, 1), core.NotHeld, true)
		},
		"requires the exact attempt": func(n *node) {
			n.granted(acquire(1, 2), 1)
			n.rejected(extend(1, 1), core.NotHeld, false)
			n.rejected(extend(1, 3), core.NotHeld, false)
		},
		"extending one reader does not affect another": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, shared, withTTL(time.Second)), 0)
			n.granted(extend(1, 1, shared, withTTL(maxTTL)), 0)
			n.advance(time.Second)
			n.rejected(extend(2, 1), core.NotHeld, true)
			n.votes(1)
		},
		"the next reader shares a token raised by a reader": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			n.granted(acquire(1, 2, shared), 2)
			n.granted(extend(1, 2, floor(9)), 9)
			n.granted(acquire(2, 1, shared), 9)
		},
		"the next reader exceeds a token raised by a writer": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(extend(1, 1, floor(9)), 9)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, shared), 10)
		},
		"the response reveals an intervening holder": func(n *node) {
			// A's lease has token 5. Its vote has expired here, and a late copy of its
			// request was granted again: the response must not be 5.
			n.granted(acquire(1, 1, floor(5)), 5)
			n.advance(ttl)
			n.granted(acquire(2, 1), 6)
			n.released(release(2, 1))
			n.granted(acquire(1, 1), 7)
			n.granted(extend(1, 1, floor(5)), 7)
		},
	})
}

func TestRepair(t *testing.T) {
	cases(t, map[string]func(*node){
		"a free key gets the given token": func(n *node) {
			n.granted(acquire(1, 1, repair(8)), 8)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 9)
		},
		"accepts a token below the first of the step": func(n *node) {
			n.granted(acquire(1, 1, repair(-3)), -3)
			n.granted(extend(1, 1, floor(-3)), -3)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 1)
		},
		"accepts a token equal to the counter": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, repair(1)), 1)
		},
		"rejects a token below the counter": func(n *node) {
			n.granted(acquire(1, 1, floor(5)), 5)
			n.released(release(1, 1))
			n.rejected(acquire(2, 1, repair(4)), core.Contended, true)
		},
		"rejected while another owner holds the key": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.rejected(acquire(2, 1, repair(9)), core.Contended, true)
			n.rejected(acquire(2, 1, repair(9), shared), core.Contended, true)
		},
		"replaces an earlier attempt": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(1, 2, repair(4)), 4)
			n.rejected(extend(1, 1), core.NotHeld, false)
		},
		"keeps the mode of the same attempt": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.granted(acquire(1, 1, repair(4), shared), 4)
			if v := n.votes(1); v[0].Mode != core.Exclusive {
				n.Errorf("mode = %v, want exclusive as before", v[0].Mode)
			}
		},
		"adds a reader alongside other readers": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, repair(3), shared), 3)
			n.rejected(acquire(3, 1, repair(3)), core.Contended, true)
			n.granted(acquire(3, 1, shared), 3)
		},
		"the next reader exceeds a repaired writer's token": func(n *node) {
			n.granted(acquire(1, 1, repair(3)), 3)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, shared), 4)
		},
		"the next reader exceeds a repaired token at the start of the step": func(n *node) {
			n.granted(acquire(1, 1, repair(0)), 0)
			n.released(release(1, 1))
			n.granted(acquire(2, 1, shared), 1)
		},
	})
}

func TestRelease(t *testing.T) {
	cases(t, map[string]func(*node){
		"without a vote": func(n *node) { n.rejected(release(1, 1), core.NotHeld, true) },
		"twice": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			n.rejected(release(1, 1), core.NotHeld, true)
		},
		"removes earlier attempts": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 5))
			n.votes(0)
		},
		"keeps a later attempt": func(n *node) {
			n.granted(acquire(1, 2), 1)
			n.rejected(release(1, 1), core.NotHeld, false)
			n.granted(extend(1, 2), 1)
		},
		"keeps another owner's vote": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.rejected(release(2, 1), core.NotHeld, true)
			n.granted(extend(1, 1), 1)
		},
		"an expired vote was not held": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(ttl)
			n.rejected(release(1, 1), core.NotHeld, true)
		},
		"one reader of two": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.granted(acquire(2, 1, shared), 0)
			if a := n.released(release(1, 1)); a.Readers != 1 {
				n.Errorf("%d readers left, want 1", a.Readers)
			}
		},
		"a tombstone blocks this and earlier attempts only": func(n *node) {
			n.rejected(release(1, 2, entomb), core.NotHeld, true)
			n.rejected(acquire(1, 1), core.Contended, true)
			n.rejected(acquire(1, 2), core.Contended, true)
			n.rejected(acquire(1, 2, repair(5)), core.Contended, true)
			n.rejected(acquire(1, 2, force), core.Contended, true)
			n.rejected(release(1, 1, entomb), core.NotHeld, true)
			n.rejected(acquire(1, 2), core.Contended, true)
			n.granted(acquire(1, 3), 1)
		},
		"a tombstone lasts for MaxTTL plus the call timeout": func(n *node) {
			n.rejected(release(1, 1, entomb), core.NotHeld, true)
			n.advance(maxTTL + time.Second - time.Microsecond)
			n.rejected(acquire(1, 1), core.Contended, true)
			n.advance(time.Microsecond)
			n.granted(acquire(1, 1), 1)
		},
		"is accepted from any set": func(n *node) {
			n.granted(acquire(1, 1), 1)
			r := release(1, 1)
			r.Set = 0xbad
			n.released(r)
			n.votes(0)
		},
	})
}
