package simulation

import (
	"slices"
	"sync"
	"time"
)

// change is a membership change that the operator has announced. Its mutable fields are guarded by
// deployment.mu.
type change struct {
	plannedChange
	revisits   bool // it involves the old set of the previous change, which was abandoned or is being reversed
	rollingOut bool // clients are being configured, and no command has run yet
	required   bool // the stores may reject clients that do not follow it
	opened     bool
	// opening means that an operator has tried to open the new set, although the plan is to abandon
	// the change. Only the operator uses it.
	opening bool
}

// reversesMaxTTLOf reports whether earlier changed only MaxTTL and c changes it back. Either may be nil.
func (c *change) reversesMaxTTLOf(earlier *change) bool {
	if c == nil || earlier == nil {
		return false
	}
	onlyMaxTTL := c.from.stores == c.to.stores && c.from.layout == c.to.layout
	return onlyMaxTTL && c.from == earlier.to && c.to == earlier.from
}

// deployment tracks the running processes and the configuration that new clients receive.
type deployment struct {
	mu        sync.Mutex
	current   storeSet
	change    *change // nil between changes
	clients   []*client
	operators []*process
}

func (d *deployment) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *deployment) changeInProgress() *change {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.change
}

func (d *deployment) runningClients() []*client {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.clients)
}

func (d *deployment) processes() []*process {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.Clone(d.operators)
	for _, c := range d.clients {
		all = append(all, c.process)
	}
	return all
}

// sets returns the current set, and the new one during a change.
func (d *deployment) sets() []storeSet {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.change == nil || d.change.result() == d.current && d.change.opened {
		return []storeSet{d.current}
	}
	return []storeSet{d.current, d.change.to}
}

// join adds a client in place of previous, which may be nil. It returns the sets with which the
// client starts, which are equal unless it must follow a change.
func (d *deployment) join(c, previous *client, r *random) (from, to storeSet) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clients = append(slices.DeleteFunc(d.clients, func(o *client) bool { return o == previous }), c)
	switch c.follows = d.change; {
	case d.change == nil:
		return d.current, d.current
	case d.change.opened && r.oneIn(2):
		return d.change.to, d.change.to
	}
	return d.change.from, d.change.to
}

func (d *deployment) isOpened(c *change) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return c.opened
}

// wasConfigured reports whether c has known the latest change since a time.
func (d *deployment) wasConfigured(c *client, since time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return (d.change == nil || c.follows == d.change) && c.configuredAt < since
}

// startedInAbandonedChange reports whether c still has the sets with which it started during a change
// that was then abandoned, although the commands of the next change have begun.
func (d *deployment) startedInAbandonedChange(c *client) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return c.configuredAt == 0 && c.follows != nil && c.follows.abandon && d.change != nil && d.change != c.follows && !d.change.rollingOut
}
