package replica

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/core/register"
)

const (
	// forever is the retention of a value, because stores need a time at which to drop it.
	forever = 100 * 365 * 24 * time.Hour
	// fenceRetention is how long an empty value rejects the writes of earlier holders. No request is delayed that long.
	fenceRetention = 30 * 24 * time.Hour
)

func unixIn(d time.Duration) int64 { return time.Now().Add(d).Unix() }

// Replace returns the value to write in place of found. An empty value that replaces another one does not expire
// either, because a store that misses the write keeps the old value. The mere fence that a read leaves does expire.
func Replace(found register.Value, text string) register.Value {
	if text == "" && found.Text == "" {
		return register.Value{Until: max(found.Until, unixIn(fenceRetention))}
	}
	return Keep(register.Value{Text: text})
}

// Keep returns v without an expiry.
func Keep(v register.Value) register.Value {
	v.Until = unixIn(forever)
	return v
}

// Free returns v with an expiry if it is empty. No store may have an older value.
func Free(v register.Value) register.Value {
	if v.Text == "" {
		v.Until = unixIn(fenceRetention)
	}
	return v
}

// RunEverywhere runs a write, and reports whether every server that supports values has stored it.
func (u *Operation) RunEverywhere(ctx context.Context) bool {
	u.Register.WriteEverywhere()
	if u.Run(ctx) != nil {
		return false
	}
	for i, r := range u.Results {
		if r.Err != nil && !u.Servers[i].Unsupported(r.Err) {
			return false
		}
	}
	return true
}

// removeExpiry makes the value that a read has found permanent if an earlier release stored it with an expiry.
// The version stays the same, so that needs no lease. After a failure, a later read tries again.
func (u *Operation) removeExpiry(ctx context.Context) {
	found := u.Register.Value()
	if found.Text == "" || u.Register.EarliestExpiry() > unixIn(forever/2) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, u.Limit)
	defer cancel()
	kept := Keep(found)
	var wg sync.WaitGroup
	for _, server := range u.Servers {
		wg.Go(func() {
			store := NewStore(server, u.Request, 0)
			for have := found; ; {
				a, err := store.Swap(ctx, u.Request.Key, have, kept)
				order := a.Compare(kept.Version)
				if err != nil || order > 0 || (order == 0 && a.Until >= kept.Until) {
					return
				}
				have = a.Value
			}
		})
	}
	wg.Wait()
}
