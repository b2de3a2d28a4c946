package lockvalue

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// This file decides when the stores may drop a value. A value never expires, but a deleted one should free its entry,
// and a deletion cannot simply remove it. For example, if A and B remove a value while C is down, a later read of B and
// C would return it again. A deletion is therefore an empty value with a newer version, which starts to expire only
// when every store has it.

const (
	// forever is the retention of a value, because stores need a time at which to drop it.
	forever = 100 * 365 * 24 * time.Hour
	// fenceRetention is how long an empty value rejects the writes of earlier holders. No request is delayed that long.
	fenceRetention = 30 * 24 * time.Hour
	// settleWait lets a process that exits after an operation finish [Operation.settleExpiry] on stores that work.
	settleWait = 100 * time.Millisecond
)

func unixIn(d time.Duration) int64 { return time.Now().Add(d).Unix() }

// Replace returns the value to write in place of found. A deletion does not expire either, because a store that
// misses it keeps the old value. Only the fence that a read leaves does. set is true if the caller has chosen
// text: even if found is empty, another store may have a value from a write that failed.
func Replace(found register.Value, text string, set bool) register.Value {
	if isFence := text == "" && found.Text == "" && !set; isFence {
		return register.Value{Until: max(found.Until, unixIn(fenceRetention))}
	}
	return keep(register.Value{Text: text})
}

// keep returns v without an expiry.
func keep(v register.Value) register.Value {
	v.Until = unixIn(forever)
	return v
}

func expires(until int64) bool { return until <= unixIn(forever/2) }

// settleExpiry corrects the expiry of the value that an operation has read or written:
//
//   - A value that an earlier release stored with an expiry becomes permanent.
//   - A deletion stays permanent while any store may have the deleted value, and expires once all have it.
//
// The version stays the same, so that needs no lease, and a later operation repeats it after a failure. It continues
// in the background if a store is slow. took is the duration of the operation.
func (u *Operation) settleExpiry(ctx, calls context.Context, group *fanout.Group, took time.Duration) {
	found, expiring := u.Register.Value(), expires(u.Register.EarliestExpiry())
	deleted := found.Text == ""
	if settled := (!deleted && !expiring) || (deleted && expiring && !u.Register.SawText()); settled {
		return
	}
	done := make(chan struct{})
	group.Go(func() { // ends within Limit, or with Close
		defer close(done)
		ctx, cancel := context.WithTimeout(calls, u.Limit)
		defer cancel()
		kept := found
		if expires(found.Until) {
			kept = keep(found)
		}
		if u.spread(ctx, found, kept) && deleted {
			freed := found
			freed.Until = unixIn(fenceRetention)
			u.spread(ctx, kept, freed)
		}
	})
	if onlyRead := u.Register.Seq() == 0; deleted && onlyRead {
		return // a store that is down would delay every read of the key
	}
	select {
	case <-done:
	case <-time.After(max(4*took, settleWait)):
	case <-ctx.Done():
	}
}

// spread writes put in place of its own and older versions, and reports whether no server has an older one.
// expected is what the servers probably have.
func (u *Operation) spread(ctx context.Context, expected, put register.Value) bool {
	var wg sync.WaitGroup
	var missed atomic.Bool
	for _, server := range u.Servers {
		wg.Go(func() { // ends with ctx at the latest
			store := NewStore(server, u.Request, 0)
			for have := expected; ; {
				a, err := store.Swap(ctx, u.Request.Key, have, put)
				order := a.Compare(put.Version)
				if reached := order > 0 || (order == 0 && expires(a.Until) == expires(put.Until)); err != nil || reached {
					if !errors.Is(err, ErrUnsupported) && (err != nil || !a.Complete) {
						missed.Store(true)
					}
					return
				}
				have = a.Value
			}
		})
	}
	wg.Wait()
	return !missed.Load()
}
