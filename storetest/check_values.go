package storetest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
)

// swap replaces the value old with put, and returns the store's response.
func (c *checker) swap(old, put string, mods ...mod) (now string, complete bool) {
	r := c.request(quorum.Owner{}, mods...)
	r.Keep = cmp.Or(r.Keep, time.Hour)
	now, complete, err := c.need[quorum.ValueStore]().SwapValue(c.context(), r, old, put)
	if err != nil {
		c.fatalf("SwapValue(%q, %q) = %v", old, put, err)
	}
	return now, complete
}

// wantSwap checks the stored value after a swap.
func (c *checker) wantSwap(old, put, want string, mods ...mod) {
	if now, _ := c.swap(old, put, mods...); now != want {
		c.failf("after SwapValue(%q, %q) the store has %q, want %q", old, put, now, want)
	}
}

// raceSwaps lets all goroutines replace old concurrently, and returns the value of the only winner.
func (c *checker) raceSwaps(clients []quorum.ValueStore, old, prefix string) string {
	r := c.request(quorum.Owner{})
	r.Keep = time.Hour
	put := func(i int) string { return fmt.Sprintf("%s writer %d", prefix, i) }
	results := make([]string, c.concurrency())
	var winners []string
	for i, a := range c.concurrently(func(i int) (a response) {
		results[i], _, a.err = clients[i%len(clients)].SwapValue(c.context(), r, old, put(i))
		return a
	}) {
		if a.err != nil {
			c.fatalf("a concurrent SwapValue(%q, %q) = %v", old, put(i), a.err)
		}
		if results[i] == put(i) {
			winners = append(winners, put(i))
		}
	}
	if len(winners) != 1 {
		c.fatalf("%d of %d concurrent swaps replaced %q, want 1", len(winners), len(results), old)
	}
	for i, now := range results {
		if now != winners[0] {
			c.fatalf("the losing SwapValue(%q, %q) = %q, want the winner's value %q", old, put(i), now, winners[0])
		}
	}
	c.wantSwap("", "", winners[0])
	return winners[0]
}

var valueChecks = []check{
	{"values/swap requires the current value", "a stale holder could overwrite the value of a later one", func(c *checker) {
		c.wantSwap("", "", "")
		c.wantSwap("", "a 1", "a 1")
		c.wantSwap("", "b 2", "a 1")
		c.wantSwap("a 1", "b 2\nand é", "b 2\nand é")
		c.wantSwap("a 1", "a 1", "b 2\nand é")
		long := strings.Repeat("x", quorum.MaxValue+100)
		c.wantSwap("b 2\nand é", long, long)
	}},
	{"values/exactly one concurrent swap wins", "a stale holder could overwrite the value of a later one", func(c *checker) {
		clients := []quorum.ValueStore{c.need[quorum.ValueStore]()}
		c.wantSwap("", "", "")
		if c.f.Second != nil {
			clients = append(clients, c.second().need[quorum.ValueStore]())
		}
		value := "" // the first round creates the value, and the others replace it
		for round := range 4 {
			value = c.raceSwaps(clients, value, fmt.Sprint("round ", round))
		}
	}},
	{"values/outlive the vote", "the next holder would not see the previous holder's value", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.wantSwap("", "done", "done")
		c.release(a)
		c.acquire(owner())
		c.wantSwap("", "", "done")
		c.wantSwap("", "", "", key(c.key+" other"))
	}},
	{"values/can be kept for a century", "values and completed jobs would be rejected or lost", func(c *checker) {
		c.wantSwap("", "done", "done", func(r *quorum.Request) { r.Keep = 100 * 365 * 24 * time.Hour })
		c.wantSwap("", "x", "x", key(c.key+" other")) // a write may remove expired values
		c.wantSwap("", "", "done")
	}},
	{"values/list includes all keys", "a store that lost its data would not recover all values", func(c *checker) {
		want := []string{c.key, c.key + " é", c.key + "/2"}
		for _, name := range want {
			c.wantSwap("", "x", "x", key(name))
		}
		var got []string
		for from, more := "", true; more; more = from != "" {
			page, err := c.need[quorum.ValueStore]().ListValues(c.context(), c.request(quorum.Owner{}), from)
			if err != nil {
				c.fatalf("ListValues(%q) = %v", from, err)
			}
			got, from = append(got, page.Names...), page.Next
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(slices.Compact(got), want) {
			c.failf("ListValues lists %q, want %q", got, want)
		}
	}},
	{"recovery/values are incomplete until they are restored", "a completed job would run again", func(c *checker) {
		c.acquire(owner())
		c.swap("", "x")
		c.startQuarantine()
		if _, complete := c.swap("", ""); complete {
			c.failf("SwapValue reports complete values during a quarantine")
		}
		c.raise(quorum.Raise{Quarantine: c.wait().Quarantine, Alone: true})
		if _, complete := c.swap("", ""); complete {
			c.failf("SwapValue reports complete values before CompleteValues")
		}
		for _, base := range []int64{c.step().Base - 1, c.step().Base} {
			if err := c.need[quorum.ValueStore]().CompleteValues(c.context(), c.request(quorum.Owner{}), base); err != nil {
				c.fatalf("CompleteValues(%d) = %v", base, err)
			}
			if _, complete := c.swap("", ""); complete != (base == c.step().Base) {
				c.failf("after CompleteValues(%d) with the base %d, complete = %v", base, c.step().Base, complete)
			}
		}
	}},
}
